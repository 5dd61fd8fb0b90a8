/// What runs in a workspace's machine: programs for a POSIX shell. Whatever they say is not trusted.
enum GuestScripts {
    /// A folder that another user of the machine owns is read all the same.
    private static let trust = """
        export GIT_CONFIG_COUNT=1 GIT_CONFIG_KEY_0=safe.directory GIT_CONFIG_VALUE_0='*'
        """

    /// `DIR`: the number of the user who owns a folder's repository, else the folder; fails with 3 where there is none.
    static let owner = """
        set -eu
        cd -- "$1" 2>/dev/null || exit 3
        place=.
        [ ! -e .git ] || place=.git
        set -- $(ls -ldn "$place")
        echo "$3"
        """

    /// `DIR`: says `git` for a repository that was opened with git, else `files`. Fails with 5 for a repository that git
    /// cannot read: its commits would be lost where it was taken for files.
    static let probe = """
        set -u
        export LC_ALL=C
        \(trust)
        cd -- "$1" || exit 5
        if ! command -v git >/dev/null 2>&1 || [ ! -e .git ]; then
            echo files
        elif git rev-parse -q --verify refs/covey/base >/dev/null 2>&1; then
            echo git
        elif said=$(git rev-parse --git-dir 2>&1); then
            echo files
        else
            printf '%s\\n' "$said" | head -n 1 >&2
            exit 5
        fi
        """

    /// Says `git` where the image has it, `files` where not, then who runs programs (`UID:GID`) and that one's home.
    static let abilities = """
        if command -v git >/dev/null 2>&1; then echo git; else echo files; fi
        echo "$(id -u):$(id -g)"
        printf '%s\\n' "${HOME:-/root}"
        """

    /// `DIR UID:GID`, run by root: makes a folder, which must be empty, and gives it to who runs programs.
    static let folder = """
        set -eu
        umask 022
        mkdir -p -- "$1"
        cd -- "$1"
        [ -z "$(ls -A)" ] || { echo "$1 is not empty in this image" >&2; exit 4; }
        [ "$2" = 0:0 ] || chown "$2" .
        """

    /// `DIR FORMAT`: makes a repository.
    static let begin = """
        set -eu
        export LC_ALL=C
        umask 022
        mkdir -p -- "$1"
        cd -- "$1"
        if [ "$2" = sha1 ]; then git -c init.defaultBranch=main init -q; else
            git -c init.defaultBranch=main init -q --object-format="$2"
        fi
        """

    /// `FILE`: writes standard input into a file.
    static let write = """
        set -eu
        umask 077
        cat > "$1"
        """

    /// `DIR BRANCH NAME EMAIL`, after `.git/covey.bundle` is there: takes the commits in and checks them out.
    static let checkOut = """
        set -eu
        export LC_ALL=C GIT_TERMINAL_PROMPT=0 GIT_LFS_SKIP_SMUDGE=1
        \(trust)
        umask 022
        cd -- "$1"
        git fetch -q --no-tags .git/covey.bundle 'refs/covey/*:refs/covey/*'
        rm -f .git/covey.bundle .git/FETCH_HEAD
        [ -z "$3" ] || git config user.name "$3"
        [ -z "$4" ] || git config user.email "$4"
        if [ -n "$2" ]; then git checkout -q -b "$2" refs/covey/base; else git checkout -q --detach refs/covey/base; fi
        if [ "$(git rev-parse refs/covey/base)" != "$(git rev-parse refs/covey/opened)" ]; then
            git read-tree -m -u refs/covey/base refs/covey/opened
            git read-tree refs/covey/base
            git update-index -q --refresh || :
        fi
        """

    /// `DIR`: names what there is, in lines `head SHA`, `ref SHA NAME`, and `inner PATH` for a repository in this one
    /// that has work of its own, which no bundle of this one holds.
    static let state = """
        set -eu
        export LC_ALL=C GIT_TERMINAL_PROMPT=0
        \(trust)
        cd -- "$1"
        own=$(git rev-parse --git-dir)
        shared() { (cd -- "$1" && cd -- "$(git rev-parse --git-common-dir)" && pwd -P); }
        common=$(shared .)
        # Whether a repository in here has work that is nowhere else. A working tree of this one shares its branches.
        busy() (
            [ -e "./$1/.git" ] && cd -- "./$1" || exit 1
            said=$(git status --porcelain 2>/dev/null) && [ -z "$said" ] || exit 0
            if [ "$(shared .)" = "$common" ]; then set -- HEAD --not --branches --tags; else
                set -- HEAD --branches $(git rev-parse -q --verify refs/stash || :) --not --remotes
            fi
            ! said=$(git rev-list -n 1 "$@" 2>/dev/null) || [ -n "$said" ]
        )
        add() {
            git -c core.safecrlf=false -c advice.addEmbeddedRepo=false -c core.hooksPath=/dev/null add -A -- . "$@"
        }
        rm -f "$own/covey.index"
        [ ! -e "$own/index" ] || cp "$own/index" "$own/covey.index"
        export GIT_INDEX_FILE="$own/covey.index"
        set --
        if ! said=$(add 2>&1); then
            # A repository without a commit can be no part of a tree.
            while IFS= read -r path; do
                case $path in */) ;; *) continue ;; esac
                if git -C "./$path" rev-parse -q --verify HEAD >/dev/null 2>&1; then continue; fi
                set -- "$@" ":(exclude,literal)${path%/}"
                printf 'inner %s\\n' "${path%/}"
            done <<LIST
        $(git -c core.quotePath=false ls-files -o --exclude-standard)
        LIST
            [ $# -gt 0 ] || { printf '%s\\n' "$said" >&2; exit 1; }
            add "$@"
        fi
        tree=$(git write-tree)
        unset GIT_INDEX_FILE
        rm -f "$own/covey.index"
        git ls-tree -r -z "$tree" | tr '\\0' '\\n' | grep '^160000 ' | while IFS='\t' read -r entry path; do
            if busy "$path"; then printf 'inner %s\\n' "$path"; fi
        done
        head=$(git rev-parse -q --verify 'HEAD^{commit}' || :)
        if [ -n "$head" ] && [ "$(git rev-parse 'HEAD^{tree}')" = "$tree" ]; then
            git update-ref -d refs/covey/uncommitted
        else
            work=$(GIT_AUTHOR_NAME=covey GIT_AUTHOR_EMAIL=covey@localhost GIT_COMMITTER_NAME=covey \\
                GIT_COMMITTER_EMAIL=covey@localhost GIT_AUTHOR_DATE='@946684800 +0000' \\
                GIT_COMMITTER_DATE='@946684800 +0000' \\
                git commit-tree ${head:+-p "$head"} -m 'What was not committed in the machine' "$tree")
            git update-ref refs/covey/uncommitted "$work"
        fi
        [ -z "$head" ] || { git update-ref refs/covey/head "$head"; echo "head $head"; }
        # refs/stash is the newest alone: the others get names of ours.
        git for-each-ref --format='delete %(refname)' refs/covey/stashes | git update-ref --stdin
        if git rev-parse -q --verify refs/stash >/dev/null; then
            number=0
            git log -g --format=%H refs/stash | while read -r stash; do
                [ $number = 0 ] || git update-ref "refs/covey/stashes/$number" "$stash"
                number=$((number + 1))
            done
        fi
        git for-each-ref --format='ref %(objectname) %(refname)' refs/heads refs/tags refs/stash \\
            refs/covey/uncommitted refs/covey/stashes
        """

    /// `DIR KNOWN…`: a bundle of what ``state`` named without what is known; nothing where all is.
    static let bundle = """
        set -eu
        export LC_ALL=C
        \(trust)
        cd -- "$1"
        shift
        own=$(git rev-parse --git-dir)
        for known; do
            shift
            if git cat-file -e "$known^{commit}" 2>/dev/null; then set -- "$@" "$known"; fi
        done
        more=$(git for-each-ref --format='%(refname)' refs/covey/head refs/stash refs/covey/uncommitted \\
            refs/covey/stashes)
        rm -f "$own/covey.out"
        if git bundle create -q "$own/covey.out" --branches --tags $more --not "$@" 2>"$own/covey.err"
        then
            cat "$own/covey.out"
        elif ! grep -q 'empty bundle' "$own/covey.err"; then
            cat "$own/covey.err" >&2
            exit 1
        fi
        rm -f "$own/covey.out" "$own/covey.err"
        """

    private static let nameBranch = """
        old=$(git rev-parse -q --verify "refs/heads/$2" || :)
        if [ "$old" = "$3" ]; then exit 0; fi
        if [ "$(git symbolic-ref -q HEAD || :)" = "refs/heads/$2" ]; then
            echo "the VM has $2 checked out" >&2
            exit 4
        fi
        if [ -n "$old" ] && ! git merge-base --is-ancestor "$old" "$3"; then
            echo "the VM's $2 has commits of its own" >&2
            exit 4
        fi
        git update-ref "refs/heads/$2" "$3" "$old"
        """

    /// `DIR BRANCH COMMIT`: names a commit that is there as a branch that goes on from what it was. Fails with 4 where
    /// something would be lost.
    static let name = """
        set -eu
        export LC_ALL=C
        \(trust)
        cd -- "$1"
        \(nameBranch)
        """

    /// `DIR BRANCH COMMIT`, after `.git/covey.bundle` is there: takes a branch in as ``name``. Fails with 5 where the
    /// machine lacks what the bundle goes on from.
    static let push = """
        set -eu
        export LC_ALL=C GIT_TERMINAL_PROMPT=0
        \(trust)
        cd -- "$1"
        own=$(git rev-parse --git-dir)
        trap 'rm -f "$own/covey.bundle"' EXIT
        if ! git bundle verify -q "$own/covey.bundle" >/dev/null 2>"$own/covey.err"; then
            cat "$own/covey.err" >&2
            rm -f "$own/covey.err"
            exit 5
        fi
        rm -f "$own/covey.err"
        git fetch -q --no-tags "$own/covey.bundle" '+refs/covey/pushed:refs/covey/pushed'
        rm -f "$own/FETCH_HEAD"
        \(nameBranch)
        """

    /// `DIR`: has a repository's git use the credentials that were brought.
    static let useCredentials = """
        \(trust)
        git -C "$1" config credential.helper store
        """

    /// `PATH…`: removes files.
    static let remove = """
        rm -f -- "$@"
        """
}
