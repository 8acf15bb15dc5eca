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
[[ $1 == [/-]* ]] || set -- "$PWD/$1" "${@:2}"
# The health check needs the same options and variables. The node starts without that.
if [ -f "$1" ] && [[ $1 != /dev/@(stdin|fd/*) ]] && ! pgrep -f '^[^ ]*kafka\.Kafka start' >/dev/null; then
  printf '%s\0' --config "$@" 2>/dev/null >/dev/shm/start-arguments
  compgen -e KAFKA_ 2>/dev/null >/dev/shm/start-variables
fi
set -- --config "$@"
exec /opt/kafka/kafka.Kafka start "$@"
