/// The scripts that find the git work of a machine.
extension GuestScripts {
    /// A file that is a little older than the workspace. A repository with no newer file came with the image.
    static let openingMark = "/var/lib/covey/workspace-opened"

    /// Shell functions. `remote URL` tells whether a URL is outside the machine, `remotes` lists the remotes that are,
    /// `abandoned GITDIR` prints the commits that a detached HEAD has left, and `unlinked GIT` the submodules that have
    /// files and no repository, which git ignores.
    private static let functions = #"""
        export LC_ALL=C GIT_TERMINAL_PROMPT=0 GIT_NO_REPLACE_OBJECTS=1 GIT_OPTIONAL_LOCKS=0
        \#(trust)
        tab=$(printf '\t')
        remote() {
            case $1 in file:* | /* | .* | *[/@]localhost[:/]* | *[/@]127.* | localhost:*) return 1 ;; *:*) return 0 ;; esac
            return 1
        }
        remotes() {
            for name in $(git remote); do
                if remote "$(git remote get-url "$name" 2>/dev/null)"; then echo "$name"; fi
            done
        }
        departures() {
            last= on= held=
            while read -r old new rest; do
                # An orphan branch is entered without an entry.
                [ "$old" = "$last" ] || echo "$last"
                last=$new
                case ${rest#*"$tab"} in
                    'checkout: moving from '*) on=${rest##* } ;;
                    rebase*'(start): checkout '* | 'rebase: checkout '*) echo "$held"; held=$old ;;
                    rebase*': returning to refs/heads/'*)
                        # A deleted branch has no log to show that the rebase was its own.
                        if [ "${rest##* }" = "refs/heads/$on" ]; then
                            git --git-dir="$1" show-ref -q --verify "${rest##* }" || held=
                        fi
                        echo "$held"
                        held= on=${rest##* refs/heads/} ;;
                esac
            done <"$1/logs/HEAD"
            echo "$held $last"
        }
        abandoned() {
            [ -e "$1/logs/HEAD" ] || return 0
            sed -n 's/.*checkout: moving from \([0-9a-f]\{40,64\}\) to .*/\1/p' "$1/logs/HEAD"
            attached=$(git --git-dir="$1" log -g --format=%H --branches 2>/dev/null || :)
            for id in $(departures "$1"); do
                case $attached in *"$id"*) ;; *) echo "$id" ;; esac
            done
        }
        unlinked() {
            "$1" ls-files -s -z | tr '\000' '\n' | sed -n "s/^160000 [^$tab]*$tab//p" | while IFS= read -r path; do
                [ -d "$path" ] && [ -n "$(ls -A "./$path")" ] || continue
                git rev-parse --resolve-git-dir "./$path/.git" >/dev/null 2>&1 || printf '%s\n' "$(pwd -P)/$path"
            done
        }
        """#

    /// Shell functions that give names to the work of the working tree in the current directory, whose git directory
    /// is `$own`. `files` sets `$tree` to its files, and `record PREFIX` names all else.
    private static let workingTree = #"""
        here() {
            git --git-dir="$own" --work-tree=. -c core.safecrlf=false -c advice.addEmbeddedRepo=false \
                -c core.hooksPath=/dev/null "$@"
        }
        copy() { GIT_INDEX_FILE="$own/covey.index" here "$@"; }
        fresh() {
            rm -f "$own/covey.index"
            [ ! -e "$own/index" ] || cp -p "$own/index" "$own/covey.index"
        }
        commit() {
            GIT_AUTHOR_NAME=covey GIT_AUTHOR_EMAIL=covey@localhost GIT_COMMITTER_NAME=covey \
                GIT_COMMITTER_EMAIL=covey@localhost GIT_AUTHOR_DATE='@946684800 +0000' \
                GIT_COMMITTER_DATE='@946684800 +0000' here commit-tree ${head:+-p "$head"} "$@"
        }
        name() { git -C "$top" update-ref "refs/covey/found/$1" "$2"; }
        files() {
            fresh
            # git does not look at the files that it was told to assume unchanged, or to skip.
            copy ls-files -v | sed -n 's/^[a-z] //p' | copy update-index --no-assume-unchanged --stdin
            copy -c core.quotePath=false ls-files -v | sed -n 's/^S //p' | while IFS= read -r path; do
                [ ! -e "$path" ] || printf '%s\n' "$path"
            done | copy update-index --no-skip-worktree --stdin
            set --
            if ! said=$(copy add -A -- . 2>&1); then
                # A repository without a commit can be no part of a tree.
                while IFS= read -r path; do
                    case $path in */) ;; *) continue ;; esac
                    if git -C "./$path" rev-parse -q --verify HEAD >/dev/null 2>&1; then continue; fi
                    set -- "$@" ":(exclude,literal)${path%/}"
                done <<LIST
        $(copy -c core.quotePath=false ls-files -o --exclude-standard)
        LIST
                [ $# -gt 0 ] || { printf '%s\n' "$said" >&2; exit 1; }
                copy add -A -- . "$@"
            fi
            tree=$(copy write-tree)
            unlinked copy | sed 's/^/inner /'
        }
        record() {
            head=$(here rev-parse -q --verify 'HEAD^{commit}' || :)
            work=
            if [ -n "$tree" ] && [ "$(here rev-parse -q --verify 'HEAD^{tree}' || :)" != "$tree" ]; then
                work=$(commit -m 'What was not committed in the machine' "$tree")
                name "${1}uncommitted" "$work"
            fi
            # The index counts where a file in it is neither the commit's nor the working tree's.
            if [ -e "$own/index" ] && { [ -n "$work" ] || [ -z "$tree" ] || ! here diff-index --cached --quiet HEAD; }
            then
                fresh
                copy ls-files -u | cut -f 2- | copy update-index --force-remove --stdin
                staged=$(copy write-tree)
                both=$(commit ${work:+-p "$work"} -m both "$staged")
                if [ -n "$(here diff-tree -r -c --root --no-commit-id --name-only "$both")" ]; then
                    name "${1}staged" "$(commit -m 'What was staged in the machine' "$staged")"
                fi
            fi
            rm -f "$own/covey.index"
            for file in MERGE_HEAD MERGE_AUTOSTASH rebase-merge/orig-head rebase-merge/autostash \
                rebase-apply/orig-head rebase-apply/autostash; do
                [ -e "$own/$file" ] || continue
                number=
                for id in $(cat "$own/$file"); do
                    name "$1$file$number" "$id"
                    number=$((${number:-1} + 1))
                done
            done
            [ ! -e "$own/rebase-apply/applying" ] || printf 'inner %s\n' "$own/rebase-apply"
            left="$left $(abandoned "$own")"
        }
        """#

    /// `DIR`: names what a repository and its working trees have, in lines `head SHA` and `ref SHA NAME`. A line
    /// `inner PATH` is a directory with work that no bundle holds.
    static let state = #"""
        set -eu
        \#(functions)
        \#(workingTree)
        cd -- "$1"
        top=$(pwd -P)
        common=$(cd -- "$(git rev-parse --git-common-dir)" && pwd -P)
        main=$(cd -- "$(git rev-parse --git-dir)" && pwd -P)
        git for-each-ref --format='delete %(refname)' refs/covey/found refs/covey/uncommitted refs/covey/stashes |
            git update-ref --stdin
        own=$main
        left=
        files
        record ''
        [ -z "$head" ] || { git update-ref refs/covey/head "$head"; echo "head $head"; }
        for own in "$common"/worktrees/* "$common"/worktrees/.[!.]*; do
            [ -e "$own/HEAD" ] && [ "$own" != "$main" ] || continue
            place=$(cat "$own/gitdir" 2>/dev/null || :)
            left="$left $(abandoned "$own")"
            set +e
            (
                set -e
                prefix=worktrees/${own##*/}/
                tree=
                cd -- "$own"
                # One whose directory is gone still has its commit and its index.
                if [ -e "$place" ]; then
                    cd -- "${place%/.git}"
                    files
                fi
                record "$prefix"
                if [ -n "$head" ] && ! here symbolic-ref -q HEAD >/dev/null; then name "${prefix}head" "$head"; fi
                here for-each-ref --format='%(objectname) %(refname)' refs/worktree refs/bisect refs/rewritten |
                    while read -r id ref; do name "$prefix${ref#refs/}" "$id"; done
            )
            [ $? = 0 ] || printf 'inner %s\n' "${place%/.git}"
            set -e
        done
        # refs/stash is the newest alone: the others get names of ours.
        if git rev-parse -q --verify refs/stash >/dev/null; then
            number=0
            git log -g --format=%H refs/stash | while read -r stash; do
                [ $number = 0 ] || name "stashes/$number" "$stash"
                number=$((number + 1))
            done
        fi
        for id in $left; do
            if [ -n "$(git rev-list -n 1 "$id" --not --all 2>/dev/null)" ]; then name "detached/$id" "$id"; fi
        done
        set --
        for name in $(remotes); do set -- "$@" "--remotes=$name"; done
        # A commit has only the pointer of a file of Git LFS.
        if [ -d "$common/lfs/objects" ]; then
            git log -p --format= --no-ext-diff --no-textconv -G'^oid sha256:' --all --not refs/covey/opened "$@" |
                sed -n 's,^+oid sha256:\(..\)\(..\)\(.*\),\1/\2/\1\2\3,p' | while read -r file; do
                    [ -e "$common/lfs/objects/$file" ] || continue
                    printf 'inner %s\n' "$common/lfs"
                    break
                done
        fi
        git for-each-ref --format='%(objectname) %(refname)' | while read -r id ref; do
            case $ref in
                refs/covey/base | refs/covey/opened | refs/covey/head | refs/covey/pushed | refs/prefetch/*) continue ;;
            esac
            for option; do
                case $ref in "refs/remotes/${option#--remotes=}"/*) continue 2 ;; esac
            done
            printf 'ref %s %s\n' "$id" "$ref"
        done
        """#

    /// `DIR KNOWN…`: a bundle of what ``state`` named without what is known; nothing where all is.
    static let bundle = #"""
        set -euf
        \#(functions)
        cd -- "$1"
        shift
        own=$(git rev-parse --git-dir)
        for known; do
            shift
            if git cat-file -e "$known^{commit}" 2>/dev/null; then set -- "$@" "$known"; fi
        done
        skipped='--exclude=refs/prefetch/*'
        for name in $(remotes); do skipped="$skipped --exclude=refs/remotes/$name/*"; done
        rm -f "$own/covey.out"
        if git bundle create -q "$own/covey.out" $skipped --glob='refs/*' --not "$@" 2>"$own/covey.err"
        then
            cat "$own/covey.out"
        elif ! grep -q 'empty bundle' "$own/covey.err"; then
            cat "$own/covey.err" >&2
            exit 1
        fi
        rm -f "$own/covey.out" "$own/covey.err"
        """#

    /// `ROOT SKIPPED…`, run by root: the working trees and git directories below a directory, each as `UID PATH` and a
    /// zero byte. The last one is `end`.
    static let repositories = #"""
        set -u
        export LC_ALL=C
        found='for path; do
            place=${path%/*}
            case $path in
                */.git/HEAD) continue ;;
                */HEAD) [ -d "$place/objects" ] && [ -d "$place/refs" ] || continue ;;
            esac
            ls -ldn "$path" | { read -r mode links user rest && printf "%s %s\\000" "$user" "${place:-/}"; }
        done'
        root=$1
        shift
        walk() {
            for entry in "$1"/* "$1"/.[!.]* "$1"/..?*; do
                case $skipped in *":$entry:"*) continue ;; esac
                case $entry in
                    */.git/objects) continue ;;
                    */.git | */HEAD) sh -c "$found" sh "$entry" ;;
                esac
                if [ -d "$entry" ] && [ ! -L "$entry" ]; then walk "$entry"; fi
            done
        }
        if find "$root" -maxdepth 0 -exec sh -c : {} + >/dev/null 2>&1; then
            for path; do
                shift
                set -- "$@" -o -path "$path"
            done
            # It exits with 1 if a file is removed while it reads the directory.
            find "$root" \( -path '*/.git/objects' "$@" \) -prune -o \( -name .git -o -name HEAD \) \
                -exec sh -c "$found" sh {} + || [ $? = 1 ] || exit 1
        else
            skipped=:
            for path; do skipped=$skipped$path:; done
            walk "${root%/}"
        fi
        printf end
        """#

    /// `MARK PULLED… -- PLACE…`: for each place that has work which is neither in a pulled repository nor on a remote
    /// outside the machine, a line with its position, from 0, and `files`, `commits` or `unreadable`. It changes nothing.
    static let strayWork = #"""
        set -uf
        \#(functions)
        mark=$1
        shift
        pulled=:
        stores=
        theirs=
        while [ "$1" != -- ]; do
            if common=$(cd -- "$1" && cd -- "$(git rev-parse --git-common-dir)" && pwd -P); then
                pulled=$pulled$common:
                stores=$stores$common/objects:
                theirs="$theirs $(git -C "$1" for-each-ref --format='^%(objectname)')"
            fi 2>/dev/null
            shift
        done
        shift
        commits() {
            { printf '%s\n' $theirs $elsewhere $more | sed '/^$/d'; } |
                GIT_ALTERNATE_OBJECT_DIRECTORIES=$stores git rev-list --ignore-missing --stdin "$@"
        }
        # The edits that git was told to assume unchanged, or to skip.
        hidden() {
            git ls-files -v -s -z | tr '\000' '\n' | sed -n "/^[Sa-z] 1[02]0[0-7]* .*$tab/p" |
                while IFS= read -r line; do
                    path=./${line#*"$tab"}
                    set -- ${line%%"$tab"*}
                    if [ -L "$path" ]; then
                        id=$(printf %s "$(readlink "$path")" | git hash-object --stdin)
                    elif [ -e "$path" ]; then
                        id=$(git hash-object -- "${path#./}")
                    else
                        case $1 in [Ss]) continue ;; esac
                        id=
                    fi
                    [ "$id" = "$3" ] || { echo "$path"; break; }
                done
        }
        # Runs a function on the git directory of each working tree.
        each() {
            "$1" "$common"
            set +f
            set -f -- "$1" "$common"/worktrees/* "$common"/worktrees/.[!.]*
            for dir; do
                case $dir in /*) [ ! -e "$dir/HEAD" ] || "$1" "$dir" ;; esac
            done
        }
        moves() {
            if [ -e "$1/logs/HEAD" ]; then
                sed "s/^[^ ]* \([^ ]*\) [^$tab]*$tab\{0,1\}/\1 /" "$1/logs/HEAD"
            else
                git --git-dir="$1" log -g --format='%H %gs' HEAD --
            fi
        }
        # Every entry makes a commit, except those that are known only to move.
        made() {
            { each moves; git log -g --format='%H %gs' --branches; } | while read -r id what; do
                case ${what%%:*} in
                    '' | clone | checkout | reset | [Bb]ranch | 'initial pull' | 'rebase finished') continue ;;
                    *'(start)' | *'(finish)' | *'(abort)' | *'(reset)') continue ;;
                esac
                case $what in
                    commit*) ;;
                    *': '[Ff]ast-forward | 'rebase: checkout '*) continue ;;
                esac
                echo "$id"
            done | sort -u
        }
        heads() {
            git --git-dir="$1" rev-parse -q --verify HEAD
            abandoned "$1"
        }
        pending() {
            git --git-dir="$1" for-each-ref --format='%(objectname)' refs/worktree
            cat "$1/MERGE_AUTOSTASH" "$1/rebase-merge/autostash" "$1/rebase-apply/autostash"
        }
        inspect() {
            cd -- "$1" || return 1
            if [ -d .git ]; then
                [ -d .git/objects ] || return 0
            elif [ -e .git ]; then
                read -r line <.git
                case $line in gitdir:*) ;; *) return 0 ;; esac
            fi
            if [ -e .git ]; then export GIT_DIR=.git; else export GIT_DIR=.; fi
            own=$(cd -- "$(git rev-parse --git-dir || echo /dev/null)" && pwd -P)
            common=$(cd -- "$(git rev-parse --git-common-dir || echo /dev/null)" && pwd -P)
            case $pulled in *":$common:"*)
                [ "$own" != "$(pwd -P)" ] && [ "$own" != "$(pwd -P)/.git" ] || return 0
                # A working tree that was moved by hand is not known to its repository.
                [ "$(cd -- "$own" && cd -- "$(dirname -- "$(cat gitdir)")" && pwd -P)" != "$(pwd -P)" ] || return 0
            esac
            if [ -e "$mark" ] && command -v find >/dev/null && [ -z "$(find . -newer "$mark" | head -n 1)" ]; then
                return 0
            fi
            [ -n "$common" ] || return 1
            if [ -e .git ] && [ "$(git rev-parse --is-bare-repository)" = false ]; then
                said=$(git status --porcelain --untracked-files=normal) || return 1
                [ -z "$said$(hidden)$(unlinked git)" ] || { echo files; return 0; }
            fi
            # The repository of a linked working tree is a place of its own.
            [ "$own" = "$common" ] || return 0
            elsewhere=
            for name in $(remotes); do
                elsewhere="$elsewhere $(git for-each-ref --format='^%(objectname)' "refs/remotes/$name")"
            done
            [ ! -e "$own/FETCH_HEAD" ] || while read -r id rest; do
                if remote "${rest##* }"; then elsewhere="$elsewhere ^$id"; fi
            done <"$own/FETCH_HEAD"
            visited=
            tags=$(git for-each-ref --format='%(objectname)' refs/tags)
            if [ -n "$(remotes)" ]; then
                elsewhere="$elsewhere $(sed 's/^/^/' "$own/shallow")"
                elsewhere="$elsewhere $(moves "$own" | sed -n 's/ clone: from / /p' | while read -r id url; do
                    if remote "$url"; then echo "^$id"; fi
                done)"
                # The tags of a clone come from its remote, unless they have a commit that was made here.
                more=$tags
                [ -z "$tags" ] || [ -z "$({ made; commits; } | sort | uniq -d)" ] || { echo commits; return 0; }
                # They excuse only a HEAD that a clone, a checkout or a new working tree has put on them.
                visited=$(each moves | sed -n -e 's/ clone: .*//p' -e 's/ checkout: moving .*//p' -e '/^[^ ]* $/p')
                more="$(printf '%s\n' $tags | sed -n 's/^./^&/p') $(each heads)"
                said=$(commits -n 1) || return 1
                [ -z "$said" ] || { echo commits; return 0; }
                tags=
            fi
            more="$tags $(each pending) $(git log -g --format=%H refs/stash --)"
            for id in $(each heads); do
                case $visited in *"$id"*) ;; *) more="$more $id" ;; esac
            done
            said=$(commits -n 1 --exclude='refs/covey/*' --exclude='refs/tags/*' --glob='refs/*') || return 1
            [ -z "$said" ] || echo commits
        }
        position=0
        for place; do
            why=$(inspect "$place" 2>/dev/null) || why=unreadable
            [ -z "$why" ] || echo "$position $why"
            position=$((position + 1))
        done
        """#
}
