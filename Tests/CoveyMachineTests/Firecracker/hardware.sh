#!/bin/bash
# Runs in the nested VM: the benchmark for hosts with KVM. Only its checks decide the result.
set -euo pipefail
install /payload/firecracker /usr/local/bin/
cp -r /payload/Benchmarks /tmp/
export COVEY_PROGRAMS=/payload/bin COVEY_KERNEL=/payload/kernel.deb
export COVEY_GUEST_KERNEL_ARGUMENTS='cryptomgr.notests mitigations=off'
echo 1..1
read -ra arguments </payload/arguments
/tmp/Benchmarks/run "${arguments[@]}" 2>&1 | sed -u 's/^/# /'
echo 'ok 1 - hardware'
