#!/bin/bash
# Runs in the nested VM: VMs under KVM in a cluster of two nodes, the second in a network namespace.
# shellcheck disable=SC2317 # The steps are called by name.
# shellcheck source=Tests/CoveyMachineTests/Firecracker/steps.sh
. /payload/steps.sh
export COVEY_MACHINE_DRIVER=auto COVEY_MACHINE_MEMORY=128M COVEY_MACHINE_BOOT_TEMPLATES=0
other_root=$root-other

is_on() {
    has_status "$1" '[.phase, .driver, .node] | join(" ")' \
        "running firecracker $(covey node inspect "$2" -o json | jq -r .metadata.id)"
}

form() {
    local token
    ip netns add other
    ip link add peer up type veth peer name eth0 netns other
    ip address add 192.0.2.1/24 dev peer
    ip -n other -batch - <<<'link set lo up
        link set eth0 up
        address add 192.0.2.2/24 dev eth0'
    COVEY_QEMU_VHOST_NET=off COVEY_QEMU_IO_THREAD=off COVEY_QEMU_MULTI_QUEUE=off \
        nsenter --net=/run/netns/other setsid covey daemon --root "$other_root" --node-name other </dev/null &>>/run/daemon.log &
    covey volume create data --size 32M
    covey vm create --name db --disk 128M --volume data:/data busybox
    token=$(covey cluster init -q --advertise 192.0.2.1)
    covey --host "unix:$other_root/covey.sock" cluster join -q --advertise 192.0.2.2 --token "$token"
    is_on db nested
}

migrate_suspended() {
    guest db 'echo memory >/dev/shm/mark; echo root >/mark; echo volume >/data/mark'
    refused 'covey vm set db --driver qemu' covey vm migrate db --to other --mode live
    covey vm migrate db --to other --mode suspend
    is_on db other
    same 'memory root volume' "$(on_disk db '/dev/shm/mark /mark /data/mark' | xargs)"
}

drain() {
    covey vm create --name box --disk 128M --node other busybox
    guest box 'echo memory >/dev/shm/mark; echo root >/mark; ping -4 -c 1 -W 10 db.vm'
    covey snapshot create box saved
    covey rm -f box
    guest db 'echo unsynced | tee /mark /data/mark'
    covey node drain other
    is_on db nested
    same 'memory unsynced unsynced' "$(on_disk db '/dev/shm/mark /mark /data/mark' | xargs)"
    covey snapshot restore saved --as box
    is_on box nested
    same 'memory root' "$(on_disk box '/dev/shm/mark /mark' | xargs)"
}

# The other node has none of the settings, so it must take them from the VM.
migrate_tuned() {
    local pid
    covey rm -f box db
    covey node uncordon other
    covey vm create --name tuned --disk 128M --driver qemu --node nested busybox
    guest tuned 'echo memory >/dev/shm/mark; echo root >/mark'
    covey vm migrate tuned --to other --mode live
    pid=$(status tuned .pid)
    contains iothread=io0 "$(tr '\0' ' ' <"/proc/$pid/cmdline")"
    contains /dev/vhost-net "$(readlink "/proc/$pid"/fd/*)"
    same 'memory root' "$(on_disk tuned '/dev/shm/mark /mark' | xargs)"
    guest tuned 'ping -4 -c 1 -W 20 host.vm'
}

export COVEY_QEMU_VHOST_NET=on COVEY_QEMU_IO_THREAD=on COVEY_QEMU_MULTI_QUEUE=on
install /payload/bin/etcd /usr/bin/
run_steps form migrate_suspended drain migrate_tuned remove_all
