#!/bin/sh
# Installs, starts, upgrades and removes the Debian package $1, as root on a machine that runs systemd.
set -eux
conf=/etc/cairn/cairn.conf

await() {
    timeout 60 sh -c "until $1; do sleep 0.2; done"
}

unit() {
    systemctl show --value --property "$1" cairn
}

await "systemctl is-system-running 2>&1 | grep -qE 'running|degraded'"

# Backups to s3:// need them.
dpkg-deb --field "$1" Depends | grep ca-certificates

# The installation starts nothing, and a start returns when the server is ready.
dpkg -i "$1"
[ "$(unit ActiveState)" = inactive ]
systemctl enable --now cairn
[ "$(redis-cli set kept yes)" = OK ]
[ "$(ps -o user= -p "$(unit MainPID)")" = cairn ]
cairn-sentinel --version

# The sandbox lets the server write its configuration, its backups and its audit log.
cairn-admin set slowlog-max-len 7 --save
cairn-admin backup
mv /var/log/cairn/audit.log /var/log/cairn/audit.log.1
systemctl reload cairn
await "test -e /var/log/cairn/audit.log"

# A crash is followed by a restart.
kill -9 "$(unit MainPID)"
await "redis-cli get kept 2>&1 | grep -qx yes"
[ "$(unit NRestarts)" = 1 ]

# An upgrade of the package restarts nothing. `cairn-admin upgrade` does.
dpkg -i "$1"
cairn-admin nodes | grep "needs restart"
cairn-admin upgrade --timeout 60
cairn-admin upgrade | grep "nothing to do"
[ "$(cairn-admin settings slowlog-max-len)" = "slowlog-max-len 7" ]
[ "$(unit ActiveState)" = active ]
systemctl stop cairn
[ "$(unit Result)" = success ]

# A wrong configuration is not retried.
cp $conf /srv/good.conf
for line in "maxmemry 1gb" "dir /srv/outside-the-sandbox" "initial-members 127.0.0.1:7001 127.0.0.1:7002 127.0.0.1:7003"; do
    { cat /srv/good.conf; echo "$line"; } > $conf
    if systemctl start cairn; then exit 1; fi
    [ "$(unit ActiveState) $(unit ExecMainStatus)" = "failed 78" ]
    systemctl reset-failed cairn
done

# The unit says what it waits for.
{ cat /srv/good.conf; printf '%s\n' "dir /var/lib/cairn/new" "cluster-enabled yes" "initial-members 127.0.0.1:6379 127.0.0.1:7002 127.0.0.1:7003"; } > $conf
systemctl start --no-block cairn
await "systemctl status cairn | grep 'Status:.*waiting for the initial members 127.0.0.1:7002 127.0.0.1:7003'"

# Purging stops the server, and keeps the data.
dpkg --purge cairn
[ ! -e /usr/bin/cairn-server ]
if pgrep cairn-server; then exit 1; fi
dpkg -i "$1"
systemctl start cairn
[ "$(redis-cli get kept)" = yes ]
