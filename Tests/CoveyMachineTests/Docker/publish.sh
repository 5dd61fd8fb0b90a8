#!/bin/bash
# Pushes busybox to a registry, under the names of Docker Hub's images that the tests use: publish.sh REGISTRY
set -euo pipefail
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
mkdir -p root/{bin,etc,root,tmp,var/opt,mnt}
chmod 1777 root/tmp
cp /bin/busybox root/bin/
chroot root /bin/busybox --install -s /bin
printf '%s\n' root:x:0:0::/root:/bin/sh postgres:x:70:70::/:/bin/sh nobody:x:65534:65534::/:/bin/false >root/etc/passwd
printf '%s\n' root:x:0: postgres:x:70: nobody:x:65534: >root/etc/group
umoci init --layout layout
umoci new --image layout:base
tar -C root -cf layer.tar .
umoci raw add-layer --image layout:base layer.tar
for name in alpine:3.10 alpine:latest busybox:latest hello-world:latest; do
    umoci config --image layout:base --tag one --author "$name" --config.cmd sh --config.env PATH=/usr/bin:/bin
    skopeo --insecure-policy copy -q --dest-tls-verify=false oci:layout:one "docker://$1/library/$name"
done
