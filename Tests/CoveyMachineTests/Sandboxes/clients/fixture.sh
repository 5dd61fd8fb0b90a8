#!/bin/bash
# Builds a Debian tree that has the clients of this directory, and the servers that they ask: fixture.sh DIRECTORY
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
cd "$1"
# shellcheck disable=SC2016 # apt expands the format itself.
mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Created-By: Packages' 'Label: Debian' | sed -n 1p)
isolated() { unshare --mount --propagation private --pid --fork --kill-child --mount-proc"$1" "${@:2}"; }
isolated "" mmdebstrap --quiet --mode=root --dpkgopt=force-unsafe-io --variant=minbase \
    --keyring=/usr/share/keyrings/debian-archive-keyring.gpg \
    --include=ca-certificates,curl,default-jdk-headless,git,golang-go,nginx,nodejs,python3,tinyproxy-bin \
    trixie tree "deb $mirror trixie main"
python3 -m venv venv
venv/bin/pip -q install --target tree/usr/local/lib/python3.13/dist-packages --only-binary :all: --python-version 3.13 \
    grpcio pip requests
cp -r "$here" tree/clients
isolated "=$PWD/tree/proc" chroot tree env -i PATH=/usr/bin HOME=/tmp CGO_ENABLED=0 sh -ec '
    cd /clients && go build -o ask-go ask.go && javac Ask.java && python3 -m compileall -q /usr/local/lib >/dev/null'
rm -r venv tree/usr/{lib,share}/go-* tree/usr/share/{doc,locale,man} tree/tmp/.cache
