#!/bin/sh
# The first process of the container that run.sh starts. It boots systemd without the units that touch the machine.
[ -f /.dockerenv ] && [ $$ = 1 ] || { echo "this runs only as the first process of a container" >&2; exit 1; }
set -eu

# The container has a private cgroup namespace, so only its own subtree becomes writable.
if [ -d /sys/fs/cgroup/systemd ]; then cgroups=/sys/fs/cgroup/systemd; else cgroups=/sys/fs/cgroup; fi
mount -o remount,bind,rw $cgroups
mount --make-rshared /

for unit in containerd.service console-getty.service getty.target apt-daily.timer apt-daily-upgrade.timer fstrim.timer \
    systemd-binfmt.service systemd-modules-load.service systemd-pstore.service systemd-sysctl.service systemd-timesyncd.service \
    dev-hugepages.mount proc-sys-fs-binfmt_misc.automount sys-fs-fuse-connections.mount sys-kernel-config.mount \
    sys-kernel-debug.mount sys-kernel-tracing.mount; do
    ln -sf /dev/null /etc/systemd/system/$unit
done
exec /lib/systemd/systemd
