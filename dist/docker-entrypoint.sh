#!/bin/sh
# Entry point of the image. It takes the arguments and variables that users of Consul's image pass: `agent …`, `consul agent …`,
# any other subcommand, or any program.
set -eu
# Process 1 must reap the orphans of script checks and probes. tini starts here, as Consul's Helm chart replaces the image's ENTRYPOINT.
if [ $$ = 1 ] && command -v tini >/dev/null; then exec tini -- "$0" "$@"; fi

data=${CONSUL_DATA_DIR:-/consul/data}
config=${CONSUL_CONFIG_DIR:-/consul/config}

# Prints -FLAG=ADDRESS with the first IPv4 address of an interface, or nothing if no interface is named.
interface_flag() {
  [ -n "$2" ] || return 0
  address=$(ip -o -4 address show dev "$2" | sed -n '1s|.* inet \([0-9.]*\).*|\1|p')
  if [ -z "$address" ]; then
    echo "The interface '$2' for -$1 has no IPv4 address: name another, or wait until it is up" >&2
    return 1
  fi
  printf '%s\n' "-$1=$address"
}

# The text often has the gossip key and tokens, so the file is closed to other users before it gets the text. A mounted file that
# belongs to somebody else keeps its mode and its group.
if [ -n "${CONSUL_LOCAL_CONFIG:-}" ]; then
  (umask 077 && : >"$config/local.json")
  [ "$(id -u)" != 0 ] || chown ":${CONSUL_GID:-$(id -g consul)}" "$config/local.json" 2>/dev/null || true
  chmod 0640 "$config/local.json" 2>/dev/null || true
  printf '%s\n' "$CONSUL_LOCAL_CONFIG" >"$config/local.json"
fi

case ${1:-} in
  agent)
    shift
    bind=${CONSUL_BIND:-$(interface_flag bind "${CONSUL_BIND_INTERFACE:-}")}
    client=${CONSUL_CLIENT:-$(interface_flag client "${CONSUL_CLIENT_INTERFACE:-}")}
    # shellcheck disable=SC2086 # Each variable holds whole flags, such as `-bind 10.0.0.1`.
    set -- consul agent "-data-dir=$data" "-config-dir=$config" $bind $client "$@"
    ;;
  '' | -*) set -- consul "$@" ;;
  *) if consul help "$1" >/dev/null 2>&1; then set -- consul "$@"; fi ;;
esac

case $1 in
  consul | proconsul) ;;
  *) exec "$@" ;;
esac
if [ "$(id -u)" != 0 ] || [ -n "${CONSUL_DISABLE_PERM_MGMT+set}" ]; then exec "$@"; fi

uid=${CONSUL_UID:-$(id -u consul)}
gid=${CONSUL_GID:-$(id -g consul)}
# A mounted volume belongs to root at first. Its files are often the host's, so they keep their owner, as does a read-only volume.
for directory in "$data" "$config"; do
  [ "$(stat -c %u "$directory" 2>/dev/null)" = "$uid" ] || chown "$uid:$gid" "$directory" 2>/dev/null || true
done
if [ -n "${CONSUL_ALLOW_PRIVILEGED_PORTS+set}" ]; then
  set -- --inh-caps +net_bind_service --ambient-caps +net_bind_service "$@"
fi
home=$(getent passwd "$uid" | cut -d : -f 6)
export HOME="${home:-/}"
exec setpriv --reuid "$uid" --regid "$gid" --clear-groups "$@"
