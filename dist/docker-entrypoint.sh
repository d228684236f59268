#!/bin/sh
# Entry point of the image. It takes the arguments and variables that users of Consul's image pass: `agent …`, `consul agent …`,
# any other subcommand, or any program.
set -eu
data=${CONSUL_DATA_DIR:-/consul/data}
config=${CONSUL_CONFIG_DIR:-/consul/config}

case ${1:-} in
  agent)
    shift
    [ -z "${CONSUL_LOCAL_CONFIG:-}" ] || printf '%s\n' "$CONSUL_LOCAL_CONFIG" >"$config/local.json"
    [ -z "${CONSUL_BIND_INTERFACE:-}" ] || set -- "-bind={{ GetInterfaceIP \"$CONSUL_BIND_INTERFACE\" }}" "$@"
    [ -z "${CONSUL_CLIENT_INTERFACE:-}" ] || set -- "-client={{ GetInterfaceIP \"$CONSUL_CLIENT_INTERFACE\" }}" "$@"
    set -- consul agent "-data-dir=$data" "-config-dir=$config" "$@"
    ;;
  '' | -*) set -- consul "$@" ;;
  *) if consul help "$1" >/dev/null 2>&1; then set -- consul "$@"; fi ;;
esac

if [ "$1" = consul ] && [ "$(id -u)" = 0 ] && [ -z "${CONSUL_DISABLE_PERM_MGMT+set}" ]; then
  # A mounted volume belongs to root at first. A read-only one stays as it is.
  chown -R consul:consul "$data" "$config" 2>/dev/null || true
  set -- setpriv --reuid consul --regid consul --init-groups "$@"
fi
exec "$@"
