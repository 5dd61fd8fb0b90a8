# shellcheck shell=bash
# What scripts/build and scripts/build-release share to compile faster.

# The compilers allocate heavily; huge pages save them about a tenth of their time.
export GLIBC_TUNABLES=glibc.malloc.hugetlb=1:glibc.malloc.top_pad=16777216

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
