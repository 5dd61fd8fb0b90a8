#!/bin/bash
# Builds a Debian 12 root file system from the host's package mirror: base.sh DIRECTORY PACKAGE,...
set -euo pipefail
# shellcheck disable=SC2016 # apt expands the format itself.
mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Created-By: Packages' 'Label: Debian' | sed -n 1p)
# Documentation and PostgreSQL's JIT compiler would double the size.
excluded=()
for path in '/usr/share/doc/*' '/usr/share/locale/*' '*/libLLVM*' '*/libz3*' '*/lib/bitcode/*' '*/llvmjit*'; do
    excluded+=("--dpkgopt=path-exclude=$path")
done
# shellcheck disable=SC2016 # mmdebstrap passes the root to the hook as $1.
unshare --mount --propagation private --pid --fork --kill-child --mount-proc \
    mmdebstrap --quiet --variant=minbase --mode=root --include="$2" "${excluded[@]}" --dpkgopt=force-unsafe-io \
    --essential-hook='mkdir -p "$1/etc/postgresql-common/createcluster.d" &&
        echo create_main_cluster=false >"$1/etc/postgresql-common/createcluster.d/none.conf"' \
    bookworm "$1" "deb $mirror bookworm main"
install -m 755 "$(dirname "$0")"/{*-entrypoint.sh,probe.sh,under-crun.py} "$1/usr/local/bin/"
