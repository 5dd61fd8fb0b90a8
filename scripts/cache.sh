# shellcheck shell=bash
# The cache outside the checkout: compiled code, test tools and test fixtures. It can be deleted between runs.

if [ -n "${COVEY_CACHE:-}" ]; then
    cache=$(realpath -m "$COVEY_CACHE")
elif [ "$(id -u)" = 0 ]; then
    cache=/var/cache/covey-build
else
    cache=${XDG_CACHE_HOME:-$HOME/.cache}/covey-build
fi

# Holds the lock NAME until the calling shell exits.
lock_cache() {
    mkdir -p "$cache"
    exec 9>"$cache/$1.lock"
    flock -n 9 && return
    echo "waiting for another process that uses $cache/$1"
    flock -w 3600 9 && return
    printf 'error: %s is still in use after an hour\nhint: set COVEY_CACHE to another directory\n' "$cache/$1" >&2
    exit 1
}

describe_toolchain() { swift --version 2>&1; command -v swift; cat /etc/os-release; }

# Copies the checkout's sources to the cache, and changes to that directory. Build products depend on the paths and
# modification times of their sources, so only files whose content differs are written.
enter_build_directory() {
    local toolchain directory=$cache/package
    checkout=$PWD
    if [ -z "${COVEY_COMMIT:-}" ] && [ -e .git ] && COVEY_COMMIT=$(git rev-parse HEAD); then
        [ -z "$(git --no-optional-locks status --porcelain)" ] || COVEY_COMMIT+=-dirty
    fi
    export COVEY_COMMIT=${COVEY_COMMIT:-} COVEY_KEEP_PACKAGES=1
    lock_cache package
    # SwiftPM notices changed flags and dependencies itself.
    toolchain=$(describe_toolchain)
    [ "$(cat "$directory/.toolchain" 2>/dev/null)" = "$toolchain" ] || rm -rf "$directory"/.build*
    rsync --recursive --links --checksum --delete --relative Sources Tests Benchmarks/covey-bench "$directory/"
    cd "$directory" || exit
    echo "$toolchain" >.toolchain
}

# Copies the checkout's manifest to the current directory, with the values of the variables that it reads.
write_manifest() {
    local name manifest values=""
    for name in COVEY_{COMMIT,COVERAGE,KEEP_PACKAGES,ONLY,STATIC_RUNTIME}; do
        [ -z "${!name+set}" ] || values+="\"$name\": \"${!name//[^[:alnum:].,_+~-]/_}\", "
    done
    manifest=$(sed "s/Context\.environment/([$values] as [String: String])/g" "$checkout/Package.swift")
    [ "$(cat Package.swift 2>/dev/null)" = "$manifest" ] || printf '%s\n' "$manifest" >Package.swift
}

# Runs `swift build` under scripts/watch-build.
#
#   swift_build SCRATCH_DIRECTORY ARGUMENT…
swift_build() {
    local name environment=(-u LLVM_PROFILE_FILE -u SWIFT_DETERMINISTIC_HASHING -u SUDO_COMMAND)
    # If any variable has changed, SwiftPM compiles the manifests of all packages again, for half a minute.
    for name in "${!COVEY_@}"; do environment+=(-u "$name"); done
    write_manifest
    "$checkout/scripts/watch-build" "$checkout" "$1" env "${environment[@]}" swift build "${@:2}"
}

# Copies the PROGRAMS that were built from DIRECTORY to the same directory of the checkout, where no other checkout's
# build replaces them.
copy_programs() {
    local directory=$1
    shift
    mkdir -p "$checkout/$directory"
    (cd "$directory" && rsync --perms --times --ignore-missing-args "$@" "$checkout/$directory/")
}

# The same for the tests and all that they run.
copy_tests() {
    [ ! -e "$1/covey-guest" ] || "$checkout/scripts/strip-guest" "$PWD/$1"
    copy_programs "$1" covey covey-{daemon,guard,guest,guest.stripped,disk-check,driver-check,bench} coveyPackageTests.xctest
}

# Links .build/NAME to a Python environment with the REQUIREMENTS.
need_python_tools() (
    name=$1
    shift
    directory=$cache/tools/$name-$({ python3 --version && echo "$*"; } | sha256sum | cut -c 1-12)
    lock_cache tools
    if [ ! -e "$directory/complete" ]; then
        say "install $*"
        { python3 -m venv --clear "$directory" && "$directory/bin/pip" install -q --disable-pip-version-check "$@"; } ||
            fail "these could not be installed: $*" "check that pip can reach its package index"
        touch "$directory/complete"
    fi
    touch "$directory"
    mkdir -p .build
    [ -L ".build/$name" ] || rm -rf ".build/$name"
    ln -sfn "$directory" ".build/$name"
)

# Deletes tools that were unused for a month, and fixtures older than a week, so that tests follow Debian's updates.
expire_cache() {
    mkdir -p "$cache/tools" "$cache/fixtures"
    find "$cache/tools" -mindepth 1 -maxdepth 1 -mtime +30 -exec rm -rf {} +
    find "$cache/fixtures" -mindepth 1 -maxdepth 1 -mtime +7 -exec rm -rf {} +
}
