#!/bin/bash
# Prints what a process sees of its runtime, as KEY=VALUE lines.
for name in null zero full random urandom tty console ptmx pts shm mqueue fuse net/tun loop0 kmsg vda; do
    stat -L -c 'device:%n=%F %t:%T %a' "/dev/$name" 2>/dev/null
done
for name in fd stdin stdout stderr core; do echo "device:/dev/$name=$(readlink "/dev/$name")"; done
while read -r _ path type options _; do
    echo "mount:$path=$type"
    flags=
    for flag in ro nosuid nodev noexec; do [[ ,$options, == *,$flag,* ]] && flags+=" $flag"; done
    echo "flags:$path=$flags"
done </proc/self/mounts
echo "size:/dev/shm=$(stat -f -c %b /dev/shm)"
stat -c 'directory:%n=%u:%g %a' /tmp /usr/local
while IFS=: read -r name value; do
    case $name in
    Uid | Gid | Groups | Umask | Pid) echo "id:$name=$value" ;;
    CapEff | CapBnd | NoNewPrivs | Seccomp) echo "security:$name=$value" ;;
    esac
done </proc/$$/status
sed -n 's/^\(SigIgn\|SigBlk\):\s*/signal:\1=/p' /proc/self/status
prlimit --noheadings --raw --output RESOURCE,SOFT,HARD | sed 's/^/limit:/; s/ /=/'
env | sed 's/^/env:/'
for name in ip_unprivileged_port_start ping_group_range; do echo "sysctl:$name=$(</proc/sys/net/ipv4/$name)"; done
echo "stream:stdin=$(wc -c </dev/stdin)"
echo stream:stdout=open >/dev/stdout
echo stream:pid1=open >/proc/1/fd/1
cat <(echo stream:substitution=open)
echo "stream:descriptors=$(find /proc/self/fd -mindepth 1 | wc -l)"
echo "pid1:environment=$(grep -zc ^PROBED= /proc/1/environ)"
