#!/bin/sh
# Tries the Debian package $1 in a container of the image `cairn-host`, which runs systemd and has no network.
set -eu
here=$(cd "$(dirname "$0")" && pwd)

container=$(docker run -d -e container=docker --network none --cgroupns private --cap-add SYS_ADMIN \
    --tmpfs /run --tmpfs /run/lock -v "$here:/mnt:ro" cairn-host sh /mnt/init.sh)
trap 'docker rm --force "$container" > /dev/null' EXIT

docker cp "$1" "$container:/srv/cairn.deb"
docker exec "$container" sh /mnt/checks.sh /srv/cairn.deb || {
    docker exec "$container" journalctl --no-pager --lines 60
    exit 1
}
