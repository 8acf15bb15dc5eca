#!/usr/bin/bash
# Starts a node: [-daemon] server.properties [--override KEY=VALUE]...

if [ "${1:-}" = -daemon ]; then
  shift
  nohup "$0" "$@" >/dev/null 2>&1 </dev/null &
  exit
fi
if [ $# = 0 ]; then
  echo "USAGE: $0 [-daemon] server.properties [--override property=value]*"
  exit 1
fi
set -- --config "$(realpath "$1" 2>/dev/null || echo "$1")" "${@:2}"
# The health check needs the same options. The node starts without that.
printf '%s\0' "$@" 2>/dev/null >/dev/shm/start-arguments
exec /opt/kafka/kafka.Kafka start "$@"
