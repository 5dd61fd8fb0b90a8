#!/usr/bin/env bash
# Runs cuts.py in namespaces of its own, whose mounts, loop devices and ports end with it.
#
#   COVEY=PROGRAM KERNEL=PACKAGE run.sh sqlite|etcd
set -euo pipefail
here=$(dirname "$0")
exec unshare --mount --net "$here/../../../scripts/reset-network" python3 -B "$here/cuts.py" "$@"
