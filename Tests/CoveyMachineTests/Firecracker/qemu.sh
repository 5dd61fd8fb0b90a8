#!/bin/bash
# Runs in the nested VM: QEMU with KVM, which has other devices and saved state than its emulator.
# shellcheck disable=SC2317 # The steps are called by name.
# shellcheck source=Tests/CoveyMachineTests/Firecracker/steps.sh
. /payload/steps.sh

used_template() { status "$1" 'any(.timeline[]; .stage == "template")'; }
sees_virtualization() { guest "$1" 'if grep -qwE "svm|vmx" /proc/cpuinfo; then echo true; else echo false; fi'; }

cold_boot() {
    eventually has_templates 1
    covey vm create --name cold --cold busybox
    same false "$(used_template cold)"
    has_status cold .driver qemu
    contains '"accel": "kvm"' "$(covey vm inspect -o json cold)"
    same false "$(sees_virtualization cold)"
    covey rm -f cold
}

template() {
    local name
    for name in first source; do
        covey vm create --name "$name" busybox
        same true "$(used_template "$name")"
        contains "Linux version" "$(guest "$name" 'dmesg | head -n 3')"
        same 0 "$(guest "$name" 'dmesg | grep -c "Marking TSC unstable"')"
    done
    covey rm -f first
}

copies() {
    local name boot
    boot=$(boot_id source)
    guest source 'echo kept >/run/mark'
    covey fork source --name forked
    covey fork forked --name again
    covey snapshot create source saved
    covey snapshot restore saved --as restored
    covey vm suspend source
    covey vm resume source
    for name in source forked again restored; do
        same "$name kept" "$(guest "$name" 'hostname; cat /run/mark' | xargs)"
        same "$boot" "$(boot_id "$name")"
    done
    covey rm -f forked again restored
}

# A guest that spins never gives its idle task a tick.
idle_after_snapshot() {
    covey snapshot create source again
    guest source 'head -n 1 /proc/stat; sleep 20; head -n 1 /proc/stat' |
        awk '{ print; busy = $2 + $4 - busy; idle = $5 - idle } END { exit !(NR == 2 && idle > busy) }'
    covey rm -f source
}

# Four volumes are on PCI. The 23 virtio-mmio devices are the other eight, seven shares, four interfaces, the root and
# tools disks, the channel and the entropy source.
most_devices() {
    local number options=() files=()
    for number in {1..12}; do
        covey volume create "v$number" --size 16M --raw
        options+=(--volume "v$number:/dev/v$number")
        files+=("/dev/v$number")
    done
    for number in {1..7}; do
        mkdir -p "/srv/s$number"
        options+=(--share "/srv/s$number:/s$number")
        files+=("/s$number/f")
    done
    for number in {1..4}; do
        covey network create "n$number" --block "10.201.$number.0/24"
        options+=(--network "n$number")
    done
    covey vm create --name many --nested "${options[@]}" busybox
    same false "$(used_template many)"
    same true "$(sees_virtualization many)"
    [ "$(guest many 'ls /sys/bus/virtio/devices | wc -l')" -ge 27 ]
    guest many "for file in ${files[*]}; do echo x | dd of=\$file conv=fsync; done"
    same 12 "$(guest many 'find -L /dev/v[0-9]* -type b | wc -l')"
    same 7 "$(cat /srv/s?/f | wc -l)"
    for number in {1..4}; do
        guest many "arping -f -w 60 -I eth$((number - 1)) 10.201.$number.1"
    done
}

is_tuned() {
    local pid
    pid=$(status "$1" .pid)
    contains iothread=io0 "$(tr '\0' ' ' <"/proc/$pid/cmdline")"
    contains /dev/vhost-net "$(readlink "/proc/$pid"/fd/*)"
    guest "$1" 'ping -4 -c 1 -W 20 host.vm; dd if=/dev/urandom of=/data bs=1M count=2 conv=fsync'
}

restart_with_tuning() {
    kill_daemon
    COVEY_QEMU_VHOST_NET=$1 COVEY_QEMU_IO_THREAD=$1 COVEY_QEMU_MULTI_QUEUE=$1 start_daemon
}

# Saved memory keeps the devices that it booted with, whatever the settings are now.
tuned_devices() {
    local name
    covey rm -f many
    covey vm create --name earlier busybox
    covey vm suspend earlier
    restart_with_tuning on
    covey vm resume earlier
    guest earlier 'ping -4 -c 1 -W 20 host.vm'
    covey rm -f earlier
    eventually has_templates 2
    covey volume create tuned --size 64M
    covey vm create --name tuned busybox
    same true "$(used_template tuned)"
    is_tuned tuned
    guest tuned 'echo kept >/mark'
    covey fork tuned --name forked
    covey snapshot create tuned tuned
    covey vm suspend tuned
    restart_with_tuning off
    covey vm resume tuned
    covey snapshot restore tuned --as restored
    covey volume attach tuned tuned:/volume
    guest tuned 'echo x >/volume/x; sync'
    for name in tuned forked restored; do
        is_tuned "$name"
        same kept "$(on_disk "$name" /mark)"
    done
}

run_steps cold_boot template copies idle_after_snapshot most_devices tuned_devices remove_all
