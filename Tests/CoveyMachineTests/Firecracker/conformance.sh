#!/bin/bash
# Runs in the nested VM: the driver conformance suite, with a guest that only waits for Ctrl-Alt-Del.
set -euo pipefail
install /payload/firecracker /usr/local/bin/
mkdir -p /tmp/guest/dev
cd /tmp/guest
cp /bin/busybox .
mknod dev/console c 5 1
printf '%s\n' '#!/busybox sh' 'echo listening' 'exec /busybox sleep 3600' >init
chmod +x init
find . | busybox cpio -o -H newc >/tmp/initramfs 2>/dev/null
install -m 0644 /payload/root/kernels/*/vmlinux /tmp/vmlinux
exec covey-driver-check /payload/bin/covey-guard /tmp/vmlinux /tmp/initramfs /var/lib/check
