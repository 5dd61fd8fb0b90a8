#!/usr/bin/env bash
# Runs cuts.py in namespaces of its own, whose mounts, loop devices and ports end with it.
#
#   COVEY=PROGRAM KERNEL=PACKAGE run.sh sqlite|etcd
set -euo pipefail
exec unshare --mount --net python3 -B "$(dirname "$0")/cuts.py" "$@"
