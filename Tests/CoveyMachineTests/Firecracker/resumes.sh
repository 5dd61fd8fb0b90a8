#!/bin/bash
# Runs in the nested VM: repeated suspends and resumes.
# shellcheck disable=SC2317 # The steps are called by name.
# shellcheck source=Tests/CoveyMachineTests/Firecracker/steps.sh
. /payload/steps.sh
export COVEY_MACHINE_DRIVER=firecracker COVEY_MACHINE_MEMORY=128M

# A lost connection would cost its deadline of 500 ms or more. The instruction clock does not depend on the host's load.
resumes() {
    local round
    covey vm create --name source busybox
    for round in {1..50}; do
        guest source "echo $round >>/dev/shm/rounds"
        covey vm suspend source
        covey vm resume source
        [ "$(covey vm timeline source | awk '$1 == "kernel" || $1 == "agent" { sum += $2 } END { print sum }')" -lt 500 ]
    done
    same "$(seq 50)" "$(guest source 'cat /dev/shm/rounds')"
}

COVEY_MACHINE_BOOT_TEMPLATES=0 run_steps resumes remove_all
