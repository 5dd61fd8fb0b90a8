#!/bin/bash
# Becomes the systemd of a root file system, as the first process of new namespaces: boot.sh ROOT
# Kernel settings that are not per namespace are read-only in there, and there are no block devices.
set -euo pipefail
[ $$ = 1 ]
mount --bind "$1" "$1"
cd "$1"
# All hosts of a switch have the same /srv.
mkdir -p ../srv
mount --bind ../srv srv
mount -t proc proc proc
mount --bind proc/sys/net proc/sys/net
mount --rbind proc/sys proc/sys
mount -o remount,bind,ro proc/sys
# A user namespace, such as virtiofsd's, can mount /proc only if one is fully visible.
install -d -m 0700 .proc
mount -t proc proc .proc
mount -t sysfs sysfs sys
mount -o remount,bind,ro sys
mount -t cgroup2 cgroup2 sys/fs/cgroup
mount -t tmpfs -o mode=755 tmpfs dev
cp -a --parents /dev/{null,zero,full,random,urandom,tty,net/tun} .
mkdir dev/pts
mount -t devpts -o ptmxmode=666 devpts dev/pts
ln -s pts/ptmx dev/ptmx
pivot_root . mnt
hash -r
umount -l /mnt
mount --make-rshared /
exec setpriv --bounding-set -sys_module,-sys_time env -i container=other /sbin/init
