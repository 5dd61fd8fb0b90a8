#!/bin/bash
# Runs in the nested VM: a daemon that dies at each step of a fork, full memory, and the other driver.
# shellcheck disable=SC2317,SC2016 # The steps are called by name, and the guests expand their own scripts.
# shellcheck source=Tests/CoveyMachineTests/Firecracker/steps.sh
. /payload/steps.sh
export COVEY_MACHINE_DRIVER=firecracker COVEY_MACHINE_MEMORY=128M

killed_daemon() {
    local point name client
    eventually has_templates 1
    covey vm create --name source busybox
    for point in fork.{begun,written,kept,layered,recorded,created,made,stored} end.recorded start.{disk,launched,handle}; do
        kill_daemon
        COVEY_FAULT_POINT=$point start_daemon
        guest source "echo $point >/dev/shm/point; echo $point >/point"
        covey fork source --name copy &
        client=$!
        eventually daemon_is_gone
        start_daemon
        wait "$client"
        for name in source copy; do
            eventually has_status "$name" '[.phase, .needsIdentity == true, .forking != null] | join(" ")' 'running false false'
            same "$name $point $point" "$(guest "$name" 'hostname; cat /dev/shm/point /point' | xargs)"
        done
        covey rm -f copy
    done
}

# The copy overwrites 90 % of what its kernel has, and is forked in turn.
full_memory() {
    covey vm create --name large --memory 512M busybox
    covey fork large --name filled
    guest filled 'mount -o remount,size=100% /dev/shm
        dd if=/dev/zero of=/dev/shm/fill bs=1M count=$(awk "/MemTotal/ { print int(\$2 * 0.9 / 1024) }" /proc/meminfo)
        echo last >>/dev/shm/fill'
    covey fork filled --name second
    same last "$(guest second 'tail -c 5 /dev/shm/fill')"
    guest large 'test ! -e /dev/shm/fill'
    covey rm -f large filled second
}

other_driver() {
    covey vm create --name moved --driver qemu busybox
    guest moved 'echo qemu >/mark'
    covey snapshot create moved layered
    refused 'while the VM is stopped' covey vm set moved --driver firecracker
    covey stop moved
    covey vm set moved --driver auto
    covey start moved
    has_status moved .driver firecracker
    same qemu "$(guest moved 'cat /mark')"
    covey stop moved
    covey snapshot restore layered
    has_status moved .driver qemu
    same qemu "$(guest moved 'cat /mark')"
    covey rm -f moved
    covey stop source
    covey vm set source --driver qemu
    covey start source
    covey fork source --name copy
    has_status copy .driver qemu
    same start.handle "$(guest copy 'cat /point')"
}

run_steps killed_daemon full_memory other_driver remove_all
