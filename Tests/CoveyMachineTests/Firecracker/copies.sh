#!/bin/bash
# Runs in the nested VM: templates, forks, snapshots and backups, with the root on the file system that /payload/variant names.
# shellcheck disable=SC2317,SC2016 # The steps are called by name, and the guests expand their own scripts.
# shellcheck source=Tests/CoveyMachineTests/Firecracker/steps.sh
. /payload/steps.sh
export COVEY_MACHINE_DRIVER=auto COVEY_MACHINE_MEMORY=128M
file_system=$(cat /payload/variant)

directory() { echo "$root/vms/$(covey vm inspect "$1" -o json | jq -r .metadata.id)"; }
uptime_of() { guest "$1" 'cut -d . -f 1 /proc/uptime'; }

has_host_time() {
    local seen
    seen=$(guest "$1" 'date +%s')
    [ $((seen - EPOCHSECONDS)) -le 1 ] && [ $((EPOCHSECONDS - seen)) -le 1 ]
}

# Expects that VMs have their own name, MAC address, address and random numbers.
are_distinct() {
    local name facts='hostname; cat /sys/class/net/eth0/address /proc/sys/kernel/random/uuid; ip -4 -o address show eth0'
    same $((4 * $#)) "$(for name; do guest "$name" "$facts"; done | sort -u | wc -l)"
}

template() {
    eventually has_templates 1
    sleep 15
    covey vm create --name one busybox
    covey vm create --name two busybox
    is_from_template one
    [ "$(uptime_of one)" -lt 12 ]
    has_host_time one
    are_distinct one two
    [ "$(boot_id one)" != "$(boot_id two)" ]
    guest one 'ping -4 -c 1 -W 10 two.vm'
    [ "$(guest one 'df -m /' | awk 'END { print $2 }')" -gt 9000 ]
    contains 'driver: firecracker, because the node has' "$(covey vm explain one)"
    covey rm -f two
}

copy_on_write() {
    if [ "$file_system" = xfs ]; then
        contains shared "$(filefrag -v "$(directory one)/root.raw")"
    else
        contains ' snapshot ' "$(dmsetup table)"
        [ "$(du -cm "$(directory one)"/root.* | awk 'END { print $1 }')" -lt 8 ]
    fi
}

fork() {
    guest one 'echo memory >/dev/shm/mark; echo disk >/mark; head -c 4000000 /dev/urandom >/dev/shm/data; md5sum /dev/shm/data >/sum'
    covey fork one --name child
    guest child 'echo changed >/mark; echo changed >/dev/shm/mark'
    covey fork child --name grandchild
    are_distinct one child grandchild
    has_host_time grandchild
    same 'disk memory' "$(on_disk one '/mark /dev/shm/mark' | xargs)"
    covey rm -f child
    same 'changed changed' "$(on_disk grandchild '/mark /dev/shm/mark' | xargs)"
    guest grandchild 'md5sum -c /sum; ping -4 -c 1 -W 10 one.vm'
    covey rm -f grandchild
}

snapshot() {
    local before
    before=$(uptime_of one)
    covey snapshot create one saved
    [ "$(du -m "$root"/vms/.snapshots/*/state | cut -f 1)" -lt 90 ]
    guest one 'echo later >/mark; echo later >/dev/shm/mark'
    sleep 10
    covey snapshot restore saved --as restored
    [ "$(uptime_of restored)" -lt $((before + 8)) ]
    has_host_time restored
    are_distinct one restored
    same 'disk memory' "$(on_disk restored '/mark /dev/shm/mark' | xargs)"
    covey rm -f restored
    covey stop one
    covey snapshot restore saved
    same 'disk memory' "$(on_disk one '/mark /dev/shm/mark' | xargs)"
}

pool_and_task() {
    covey pool create warm --from saved --size 1
    same memory "$(covey run --rm --pool warm -- cat /dev/shm/mark)"
    covey pool rm warm
    contains covey.template=keep "$(covey task run busybox cat /proc/cmdline)"
}

export_and_import() {
    covey snapshot export saved /tmp/saved.snapshot
    covey snapshot import /tmp/saved.snapshot imported
    covey snapshot restore imported --as arrived
    same 'disk memory' "$(on_disk arrived '/mark /dev/shm/mark' | xargs)"
    covey rm -f arrived
    covey snapshot rm --purge imported
}

volumes() {
    covey volume create data --size 32M
    covey vm create --name db --volume data:/data --fork-volumes busybox
    guest db 'echo volume >/data/mark; echo root >/mark'
    eventually has_templates 2
    covey stop db
    covey start db
    is_from_template db
    covey fork db --name db2
    guest db2 'echo own >>/data/mark'
    same 'volume own' "$(on_disk db2 /data/mark | xargs)"
    same volume "$(on_disk db /data/mark)"
    covey rm -f db2
}

backup() {
    local boot
    boot=$(boot_id db)
    echo secret >/tmp/password
    covey backup store add local /var/backups/covey --password-file /tmp/password
    guest db 'echo unsynced >>/data/mark; echo unsynced >>/mark'
    covey backup create db
    same "$boot" "$(boot_id db)"
    covey rm -f db
    covey volume rm --purge data
    covey backup restore "$(covey backup ls -q)" --as db
    same 'root unsynced volume unsynced' "$(on_disk db '/mark /data/mark' | xargs)"
    covey rm -f db
}

stack_backup() {
    local boot
    printf '%s\n' 'stack: pair' 'volumes: { kept: { size: 32M } }' \
        'machines: { first: { image: busybox, disk: 32M, volumes: ["kept:/data"] }, second: { image: busybox, disk: 32M } }' \
        >/tmp/stack.yaml
    covey apply -f /tmp/stack.yaml
    boot=$(boot_id first)
    guest first 'echo volume >/data/mark'
    guest second 'echo root >/mark'
    covey backup create --stack pair
    same "$boot" "$(boot_id first)"
    covey rm -f first second
    covey volume rm --purge kept
    covey backup restore --stack pair
    contains 'driver: firecracker' "$(covey vm explain first)"
    same 'volume root' "$(on_disk first /data/mark) $(on_disk second /mark)"
    covey rm -f first second
    covey volume rm --purge kept
}

# The guest gets I/O errors, and what it had synced is there after a restart.
full_disk() {
    covey vm create --name filler --disk 32M busybox
    guest filler 'echo synced >/mark; sync'
    covey exec -d filler -- sh -c 'sleep 3; dd if=/dev/zero of=/large bs=1M count=20 conv=fsync 2>/dev/null'
    fallocate --length $(($(stat --file-system --format '%f * %S' "$root") - 30000000)) "$root"/ballast
    dd if=/dev/zero of="$root"/rest bs=1M || true
    sleep 8
    [ "$file_system" = xfs ] || contains Invalid "$(dmsetup status)"
    rm "$root"/ballast "$root"/rest
    covey kill --power-off filler
    eventually covey start filler
    same synced "$(on_disk filler /mark)"
}

mount_root "$file_system" 6G
run_steps template copy_on_write fork snapshot pool_and_task export_and_import volumes backup stack_backup full_disk remove_all
