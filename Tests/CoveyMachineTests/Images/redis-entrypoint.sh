#!/bin/sh
# Options go to the server; anything else is a command.
case $1 in -*) set -- redis-server "$@" ;; esac
echo "starting as $(id -un)" >/proc/1/fd/1
exec "$@"
