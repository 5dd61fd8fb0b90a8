#!/bin/bash
# Writes an OCI archive with Debian's nginx, which serves /site, and busybox: nginx-image.sh NGINX ARCHIVE [COMMAND…]
set -euo pipefail
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
root=$work/root
mkdir -p "$root"/{bin,etc/nginx,site,tmp,run,var/lib/nginx}
cp /bin/busybox "$1" "$root/bin/"
chroot "$root" /bin/busybox --install -s /bin
ldd "$1" | grep -o '/[^ ]*' | xargs cp --dereference --parents --target-directory "$root"
printf '%s\n' root:x:0:0::/:/bin/sh www-data:x:33:33::/:/bin/false >"$root/etc/passwd"
printf '%s\n' root:x:0: www-data:x:33: >"$root/etc/group"
echo 'from the image' >"$root/site/index.html"
cat >"$root/etc/nginx/nginx.conf" <<'END'
daemon off;
user www-data;
error_log stderr notice;
events {}
http {
    access_log /dev/stdout;
    server {
        listen 80;
        listen [::]:80;
        root /site;
    }
}
END
tar -C "$root" -cf "$work/layer.tar" .
umoci init --layout "$work/layout"
umoci new --image "$work/layout:nginx"
umoci raw add-layer --image "$work/layout:nginx" "$work/layer.tar"
command=("${3:-nginx}" "${@:4}")
umoci config --image "$work/layout:nginx" "${command[@]/#/--config.cmd=}" --config.env PATH=/bin --config.stopsignal SIGQUIT
tar -C "$work/layout" -cf "$2" .
