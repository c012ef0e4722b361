#!/bin/sh
# The health check of the image. It fails while the server does not answer, loads its data, or sees slots that are down.
# Without the password, it can only check that the server answers.

# Prints the value of a flag of the container's command.
flag() {
    tr '\0' '\n' < /proc/1/cmdline | grep -x -A1 -e "$1" | sed -n 2p
}

default_port=6379
tr '\0' '\n' < /proc/1/cmdline | grep -qxE -e '--sentinel|(.*/)?(redis|valkey|cairn)-sentinel' && default_port=26379
port=$(flag --port)
password=$(flag --requirepass)
password=${password:-${CAIRN_REQUIREPASS:-}}
[ -z "$password" ] || export REDISCLI_AUTH="$password"

ask() {
    redis-cli -p "${port:-${CAIRN_PORT:-$default_port}}" "$@" 2>&1
}

ask ping | grep -E "PONG|NOAUTH" || exit 1
! ask info raft | grep '^cairn_slots_unavailable:[1-9]'
