#!/bin/bash
# Runs in the nested VM: the image `debian`, whose init is systemd.
# shellcheck disable=SC2317 # The steps are called by name.
# shellcheck source=Tests/CoveyMachineTests/Firecracker/steps.sh
. /payload/steps.sh
export COVEY_MACHINE_DRIVER=auto

template() {
    eventually has_templates 1
    covey vm create --name deb debian
    is_from_template deb
    same running "$(guest deb 'systemctl is-system-running --wait')"
}

fork() {
    guest deb 'systemd-run --unit sleeper sleep 1000'
    covey fork deb --name copy
    same 'copy active' "$(guest copy 'hostname; systemctl is-active sleeper' | xargs)"
    covey stop copy
    has_status copy .lastEnd stopped
}

# Firecracker sees a reset in both cases.
reboot_and_power_off() {
    covey exec -d deb -- sh -c 'echo unsynced >/mark; systemctl reboot'
    has_rebooted() { guest deb 'test -e /mark && test ! -e /run/systemd/transient/sleeper.service && systemctl is-system-running'; }
    eventually has_rebooted
    has_status deb .restarts 0
    same unsynced "$(guest deb 'cat /mark')"
    covey exec -d deb -- systemctl poweroff
    eventually has_status deb '[.phase, .lastEnd] | join(" ")' 'stopped poweredOff'
}

run_steps template fork reboot_and_power_off remove_all
