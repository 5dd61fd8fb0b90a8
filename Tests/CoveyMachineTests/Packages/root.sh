#!/bin/bash
# Builds a minimal Debian with systemd from the host's package mirror: root.sh DIRECTORY SUITE
set -euo pipefail
# shellcheck disable=SC2016 # apt expands the format itself.
mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Created-By: Packages' 'Label: Debian' | sed -n 1p)
unshare --mount --propagation private --pid --fork --kill-child --mount-proc \
    mmdebstrap --quiet --variant=minbase --mode=root --include=systemd-sysv,dbus --dpkgopt=force-unsafe-io \
    "$2" "$1" "deb $mirror $2 main"
