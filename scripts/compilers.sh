# shellcheck shell=bash
# The compilers' flags, which a package manifest cannot set for its dependencies. The linker's are in Package.swift.

# The compilers allocate heavily; huge pages save them about a tenth of their time.
export GLIBC_TUNABLES=glibc.malloc.hugetlb=1:glibc.malloc.top_pad=16777216

# What one compiler may need, in MiB. The largest modules reach it.
job_memory=1700

# Prints the memory of the host, or the limit of a cgroup above this process if that is lower, in MiB.
memory_limit() {
    local limit directory value
    limit=$(awk '$1 == "MemTotal:" || $1 == "SwapTotal:" { sum += $2 } END { print int(sum / 1024) }' /proc/meminfo)
    directory=/sys/fs/cgroup$(sed -n 's/^0:://p' /proc/self/cgroup)
    while [[ $directory == /sys/fs/cgroup* ]]; do
        value=$(cat "$directory/memory.max" 2>/dev/null) || value=max
        if [ "$value" != max ] && ((value >> 20 < limit)); then limit=$((value >> 20)); fi
        directory=${directory%/*}
    done
    echo "$limit"
}

# Prints how many compilers fit the cores and the memory. A different number compiles everything again, so it does not
# depend on the memory that is free now.
build_jobs() {
    local jobs cores
    jobs=$(($(memory_limit) / job_memory))
    cores=$(nproc)
    echo $((jobs > cores ? cores : jobs > 0 ? jobs : 1))
}

# Sets $flags to the arguments of `swift build` that every build has, and precompiles the C++ library for them.
#
#   common_flags SCRATCH_DIRECTORY C++_OPTIMISATION
common_flags() {
    precompile_cxx_library "$1" "$2" || return
    # Swift 6.4 defaults to another build system, which these scripts have not been run with.
    flags=(--build-system native --jobs "$(build_jobs)" --scratch-path "$1" -c release -debug-info-format none)
    flags+=(-Xcxx "$2" -Xcxx -include-pch -Xcxx "$1/std.pch")
    frontend_flags -disable-llvm-verify -sil-verify-none
}

frontend_flags() {
    local flag
    for flag; do flags+=(-Xswiftc -Xfrontend -Xswiftc "$flag"); done
}

# Sets $flags for the optimised build, whose programs are shipped.
#
#   optimised_flags SCRATCH_DIRECTORY
optimised_flags() {
    export COVEY_STATIC_RUNTIME=1
    # The only C++ is BoringSSL, whose hot loops are assembly.
    common_flags "$1" -O1 || return
    flags+=(-Xswiftc -Osize)
    # Instantiating a type from its mangled name scans all 20,000 protocol conformances: 40 % of the CLI's CPU time.
    frontend_flags -disable-concrete-type-metadata-mangled-name-accessors
    # These two let the linker drop unused functions.
    frontend_flags -function-sections -internalize-at-link
}

# Sets $flags for the build that compiles fastest. The release configuration compiles whole modules, and leaves out
# ArgumentParser's self-check, which costs every `covey run` most of a second. -Onone turns assertions on.
#
#   unoptimised_flags SCRATCH_DIRECTORY
unoptimised_flags() {
    common_flags "$1" -O0
    flags+=(-Xcc -O0 -Xswiftc -Onone -Xswiftc -enable-testing)
}

# Writes DIRECTORY/std.pch for C++ compiled at an optimisation LEVEL, unless the file is up to date.
# Two dependencies each bundle BoringSSL. Parsing the C++ library is three quarters of compiling those 500 files.
precompile_cxx_library() {
    local directory=$1 level=$2 clang cxx resources
    mkdir -p "$directory"
    resources=$(swiftc -print-target-info | sed -n 's/.*"runtimeResourcePath": "\(.*\)".*/\1/p')
    clang=${CC:-$resources/../../bin/clang}
    printf '#include <%s>\n' algorithm array atomic functional memory optional string_view >"$directory/std.new"
    cxx=("$clang" -std=c++17 "$level" -fblocks -fPIC -target "$(uname -m)-unknown-linux-gnu")
    if ! "${cxx[@]}" -include-pch "$directory/std.pch" -fsyntax-only -x c++ "$directory/std.new" 2>/dev/null; then
        cp "$directory/std.new" "$directory/std.h"
        "${cxx[@]}" -fpch-instantiate-templates -x c++-header "$directory/std.h" -o "$directory/std.pch"
    fi
}
