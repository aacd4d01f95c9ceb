#!/bin/sh
# Arguments are a command, or else the flags of the broker.
case ${1:--} in
-*) exec nats-server "$@" ;;
*) exec "$@" ;;
esac
