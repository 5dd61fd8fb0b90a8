#!/bin/bash
# Runs in the nested VM: forks and sleep of a stack.
# shellcheck disable=SC2317 # The steps are called by name.
# shellcheck source=Tests/CoveyMachineTests/Firecracker/steps.sh
. /payload/steps.sh

forks() { DRIVER=firecracker PYTHONPATH=/payload python3 -B -m unittest forks.Stack >/dev/console; }

COVEY_MACHINE_BOOT_TEMPLATES=0 run_steps forks remove_all
