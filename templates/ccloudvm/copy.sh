# Works on the guest's copy of a checkout, as the user. $1 is a function below, and $2 the copy's top.
set -e
action=$1 top=$2
shift 2

# Names are bytes, and a build under sudo may have left repositories that belong to root.
export LC_ALL=C GIT_CONFIG_COUNT=3 GIT_CONFIG_KEY_0=core.quotePath GIT_CONFIG_VALUE_0=true \
  GIT_CONFIG_KEY_1=safe.directory GIT_CONFIG_VALUE_1='*' GIT_CONFIG_KEY_2=core.safecrlf GIT_CONFIG_VALUE_2=false
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT

# In each repository that the host has sent, this commit has the files that the guest began with.
sent=refs/ccloudvm/sent

fail() {
  printf '%s\n' "$*" >&2
  exit 1
}

# Prints the id that a name stands for, and fails silently if there is none.
resolve() { git rev-parse --quiet --verify "$1"; }

# Prints the id of a new commit with the message $1, the tree $2 and the parent $3, if that is not empty.
commit() {
  git -c user.name=ccloudvm -c user.email=ccloudvm@localhost commit-tree --no-gpg-sign -m "$1" ${3:+-p "$3"} "$2"
}

# Makes git use a scratch index, which starts as a copy of the file $1, if that exists.
scratch() {
  rm -f "$tmp/index"
  [ ! -e "$1" ] || cp -p "$1" "$tmp/index"
  export GIT_INDEX_FILE="$tmp/index"
}

# Prints the id of a tree with all files that git does not ignore, starting from the index $1. It
# sees the edits that the index's flags hide, and leaves out untracked repositories.
tree() (
  scratch "$1"
  git ls-files -z -v > "$tmp/flags"
  sed -zn 's/^[a-z] //p' "$tmp/flags" | git update-index --no-assume-unchanged -z --stdin
  sed -zn 's/^[Ss] //p' "$tmp/flags" | xargs -0r sh -c 'for f; do if [ -e "$f" ] || [ -L "$f" ]; then printf "%s\0" "$f"; fi; done' sh |
    git update-index --no-skip-worktree -z --stdin
  git ls-files -z --others --exclude-standard > "$tmp/others" 2> "$tmp/warnings"
  ! grep 'could not open directory' "$tmp/warnings" >&2 || fail "Make it readable in $PWD, or add it to .gitignore."
  sed -zn 's|.*/$|:(exclude,literal)&|p' "$tmp/others" |
    git -c core.sparseCheckout=false add --all --pathspec-from-file=- --pathspec-file-nul
  git write-tree
)

# Prints the id of a tree with the index $1. A file with a conflict is taken from the work tree.
staged() (
  scratch "$1"
  git diff-files -z --name-only --diff-filter=U | git update-index --add --remove -z --stdin
  git write-tree
)

make_top() {
  [ -d "$top" ] || mkdir -p "$top" 2> /dev/null || sudo -n install -d -o "$(id -u)" -g "$(id -g)" "$top"
  [ -O "$top" ] || sudo -n chown "$(id -u):$(id -g)" "$top"
}

# Keeps the guest from deleting a copy in a temporary directory, at a boot or after some days.
make_lasting() {
  make_top
  case $top in /tmp/* | /var/tmp/*)
    printf 'd %s 1777 root root -\n' /tmp /var/tmp | sudo -n tee /etc/tmpfiles.d/tmp.conf > /dev/null ;;
  esac
  [ "$(stat -fc %T "$top")" = tmpfs ] || return 0
  sudo -n install -d -o "$(id -u)" -g "$(id -g)" "/var/lib/ccloudvm-copies$top"
  sudo -n mount --bind "/var/lib/ccloudvm-copies$top" "$top"
  place=$(printf %s "$top" | sed -z 's/\\/\\134/g; s/ /\\040/g; s/\t/\\011/g; s/\n/\\012/g')
  printf '%s\n' "/var/lib/ccloudvm-copies$place $place none bind 0 0" | sudo -n tee -a /etc/fstab > /dev/null
}

# The input is a tar archive with files for .git, and any others that are in no tree. $1 is the hash
# function.
files() {
  make_top
  cd "$top"
  rm -rf .git # of an interrupted attempt
  git init --quiet --template= --object-format="$1"
  tar --extract --warning=no-timestamp
}

# The input is a pack. $1 is the branch to be on, or a commit, and $2 the tree to check out. The other
# arguments are settings, as pairs of key and value.
history() {
  git index-pack --stdin > /dev/null
  git update-ref --stdin < .git/ccloudvm
  rm .git/ccloudvm
  case $1 in
  refs/*) git symbolic-ref HEAD "$1" ;;
  *) git update-ref --no-deref HEAD "$1" ;;
  esac
  present=$2
  shift 2
  # The guest has the LFS objects of one tree. Other versions of a file are checked out as pointers.
  set -- "$@" lfs.skipDownloadErrors true receive.denyCurrentBranch updateInstead receive.shallowUpdate true
  while [ $# -gt 0 ]; do
    git config "$1" "$2"
    shift 2
  done
  # Without this hook, git refuses a push while any file is edited, even if the host has edited it.
  mkdir -p .git/hooks .git/info
  cat > .git/hooks/push-to-checkout << 'END'
#!/bin/sh
set -e
cd "$GIT_WORK_TREE"
old=$(git rev-parse --quiet --verify HEAD || git hash-object -t tree /dev/null)
index=$(git rev-parse --git-path index)
[ ! -e "$index" ] || cp -p "$index" "$index.push"
export GIT_INDEX_FILE="$index.push"
trap 'rm -f "$index.push"' EXIT
git diff-tree -r -z --name-only "$old" "$1" | git update-index --add --remove --ignore-skip-worktree-entries -z --stdin
git read-tree -u -m "$old" "$1" || { echo 'The guest has edited that file, too: commit it there, and fetch.' >&2; exit 1; }
mv "$index.push" "$index"
END
  chmod +x .git/hooks/push-to-checkout
  head=$(resolve HEAD) || :
  git read-tree --reset -u "$present"

  # A sparse checkout also gets the host's edits outside its patterns.
  git diff-tree -r -z --name-only --diff-filter=d "${head:-$present}" "$present" > "$tmp/edited"
  git update-index --no-skip-worktree -z --stdin < "$tmp/edited"
  git checkout-index --force --index -z --stdin < "$tmp/edited"

  # A file that was committed before its attributes looks edited in a new clone, so it loses them.
  touch -d @1 .git/index # makes git compare contents
  git diff-files -z --name-only --ignore-submodules > "$tmp/unclean"
  sed -z 's|[][[:space:]*?\\]|?|g; s|.*|/& -text -filter -ident -working-tree-encoding|' "$tmp/unclean" | tr '\0' '\n' > .git/info/attributes
  git checkout-index --force --index -z --stdin < "$tmp/unclean"

  if [ -n "$head" ]; then git reset --quiet; else rm .git/index; fi
  # Git ignores a submodule until it is initialised. That fails if .gitmodules does not list it.
  git ls-files -z --stage | sed -zn 's/^160000 [^\t]*\t//p' |
    xargs -0r sh -c 'for f; do [ ! -e "$f/.git" ] || git --literal-pathspecs submodule --quiet init -- "$f" 2> /dev/null || :; done' sh
  present=$(tree .git/index)
  git update-ref "$sent" "$(commit 'The files that the host has sent' "$present" "$head")"
  echo "$present"
}

is_repository() { git rev-parse --resolve-git-dir "$1" > /dev/null 2>&1; }

# Goes to a directory. Git can then use a repository there whose work tree is gone.
enter() {
  cd "$1"
  if [ ! -e .git ] && is_repository .; then export GIT_DIR="$PWD" GIT_WORK_TREE="$PWD"; fi
}

common_dir() { (cd "$(git rev-parse --git-common-dir)" && pwd -P); }

# Prints a line of state: a kind, an object, a name, and the id of a file's content, which is
# enough for the host to have. Only drafts and large_files fill that in.
item() { printf '%s\t%s\t%s\t\n' "$1" "$2" "${3-}"; }

# Prints the ids that the repository has exchanged with a server, or with another repository in the
# copy. Build tools leave such clones in ignored directories.
upstream() {
  cloned=
  for remote in $(git remote); do
    case $(git config "remote.$remote.url") in
    file://* | */../*) continue ;;
    "$top" | "$top"/* | [!/.]*:*) cloned=true ;;
    *) continue ;;
    esac
    git rev-parse --remotes="$remote"
  done
  [ -n "$cloned" ] || return 0
  # A clone of one tag or commit has no remote branch. The reflog tells those from the guest's commits.
  git log --walk-reflogs --all --format='%H %gs' | grep -Ev '^[0-9a-f]+ (clone|checkout|reset|branch|fetch)' | cut -d' ' -f1 > "$tmp/made"
  {
    git rev-list --no-walk --tags
    cat "$(git rev-parse --git-path FETCH_HEAD)" "$(git rev-parse --git-path shallow)" 2> /dev/null | cut -f1
  } | grep -vxFf "$tmp/made" || :
}

# Lists a repository's refs and stashes.
refs() {
  git for-each-ref --format='ref%09%(objectname)%09%(refname)%09' > "$tmp/refs"
  grep -Ev '	refs/(remotes/|prefetch/|ccloudvm/|stash	)' "$tmp/refs" || :
  ! resolve refs/stash > /dev/null || git log --walk-reflogs --format='stash%x09%H%x09%x09' refs/stash --
}

# Prints the first path at which the tree $1 is unlike both of the trees $2 and $3.
unlike_both() {
  git diff-tree -r --name-only "$1" "$2" > "$tmp/paths"
  git diff-tree -r --name-only "$1" "$3" >> "$tmp/paths"
  sort "$tmp/paths" | uniq -d | head -n 1
}

# Lists each file of the commit $1 that differs from the tree $2, as content that the host may have.
drafts() {
  git diff-tree -r --diff-filter=d "$2" "$1" > "$tmp/drafts"
  sed -E "s/^:[0-7]+ [0-7]+ [0-9a-f]+ ([0-9a-f]+) .\t(.*)/edits\t$1\t\2\t\1/" "$tmp/drafts"
}

# Lists the commits that no ref holds, and the uncommitted changes of a work tree.
work_tree() {
  own=$(git rev-parse --absolute-git-dir)
  head=$(resolve HEAD) || :
  git symbolic-ref --quiet HEAD > /dev/null || item detached "$head"
  for file in MERGE_HEAD rebase-merge/orig-head rebase-apply/orig-head; do
    [ ! -f "$own/$file" ] || while read -r id; do item detached "$id"; done < "$own/$file"
  done
  for file in MERGE_AUTOSTASH rebase-merge/autostash rebase-apply/autostash; do
    [ ! -f "$own/$file" ] || item stash "$(cat "$own/$file")"
  done
  [ -e .git ] || return 0

  empty=$(git hash-object -t tree /dev/null)
  committed=$(resolve 'HEAD^{tree}') || committed=$empty
  present=$(tree "$own/index")
  if [ "$present" != "$committed" ]; then
    id=$(commit 'Uncommitted changes' "$present" "$head")
    began=$(resolve "$sent" || resolve "$first^{tree}") || began=$committed
    path=$(unlike_both "$present" "$committed" "$began")
    if [ -n "$path" ]; then item edits "$id" "$path"; else drafts "$id" "$committed"; fi
  fi
  index=$(staged "$own/index")
  path=$(unlike_both "$index" "$committed" "$present")
  if [ -n "$path" ]; then
    id=$(commit 'Staged changes' "$index" "$head")
    item staged "$id" "$path"
  fi
}

# Lists the files in submodules that have no repository, which git status does not show.
hollow_submodules() {
  [ -e .git ] || return 0
  own=$(git rev-parse --absolute-git-dir)
  git ls-files -z --stage | sed -zn 's/^160000 [^\t]*\t//p' | tr '\0' '\n' > "$tmp/submodules"
  while IFS= read -r dir; do
    if [ -d "$dir" ] && ! is_repository "$dir/.git" && [ -n "$(ls -A "./$dir")" ]; then (
      cd "./$dir"
      export GIT_DIR="$own" GIT_WORK_TREE="$PWD"
      heading
      present=$(tree '')
      id=$(commit 'Uncommitted changes' "$present" '')
      drafts "$id" "$(git hash-object -t tree /dev/null)"
    ); fi
  done < "$tmp/submodules"
}

# Lists the stored LFS objects to which the items in the file $1 point, except in history that came
# from elsewhere. Their commit has a file for each.
large_files() (
  store=$(cd "$(common_dir)" && cd "$(git config lfs.storage || echo lfs)/objects" 2> /dev/null && pwd) || return 0
  { cut -f2 "$1"; git rev-parse --not --remotes; sed 's/^/^/' "$tmp/upstream"; ! resolve "$sent" > /dev/null || git rev-parse --not "$sent^@"; } |
    git rev-list --stdin --objects --no-object-names --filter=blob:limit=1024 > "$tmp/objects"
  git cat-file --batch < "$tmp/objects" | sed -En 's/^oid sha256:([0-9a-f]{64})$/\1/p' | sort -u | while read -r oid; do
    rest=${oid#??}
    file=$store/${oid%"$rest"}/${rest%"${rest#??}"}/$oid
    [ ! -f "$file" ] || { blob=$(git hash-object -w --no-filters "$file") && printf '100644 blob %s\t%s\n' "$blob" "$oid"; } || exit
  done > "$tmp/large"
  [ -s "$tmp/large" ] || return 0
  id=$(git mktree < "$tmp/large")
  id=$(commit 'LFS objects' "$id" '')
  sed "s/.*\t/lfs\t$id\t\t/" "$tmp/large"
)

# Names the directory of the items that follow.
heading() {
  case $PWD in
  "$top") echo 'in	.' ;;
  *) printf 'in\t%s\n' "${PWD#"$top"/}" ;;
  esac
}

# Lists what may be work in the repository at a directory.
examine() {
  enter "$1"
  common=$(common_dir)
  # Git stores objects even to find that nothing is edited.
  [ -w "$common/objects" ] || export GIT_OBJECT_DIRECTORY="$tmp" GIT_ALTERNATE_OBJECT_DIRECTORIES="$common/objects"
  : > "$tmp/items"
  grep -qxF "$common" "$tmp/examined" || refs > "$tmp/items"
  printf '%s\n' "$common" >> "$tmp/examined"
  work_tree >> "$tmp/items"
  # The host wants the branches of the copy itself, even if they were pushed elsewhere.
  if [ "$common" = "$main" ]; then :; else upstream; fi > "$tmp/upstream"
  if [ -s "$tmp/upstream" ]; then
    { cut -f2 "$tmp/items"; sed 's/^/^/' "$tmp/upstream"; } | git rev-list --stdin > "$tmp/new"
    cut -f2 "$tmp/items" | sed 's/$/^{}/' | git cat-file --batch-check='%(objectname)' | paste - "$tmp/items" |
      grep -Ff "$tmp/new" | cut -f2- > "$tmp/kept"
    mv "$tmp/kept" "$tmp/items"
  fi
  heading
  cat "$tmp/items"
  large_files "$tmp/items"
  hollow_submodules
}

# Adds the repositories below a directory to the file places, followed by their work trees. Those
# of removed submodules count. A bare one counts if it is ignored, and is not a mirror.
search() {
  # The host's mounts are not searched, and tree reports the directories that cannot be read.
  find "$1" -type d \( -fstype 9p -o -fstype virtiofs \) ! -samefile "$1" -prune -o \
    \( -name .git -o -name HEAD -type f \) -printf '%f/%h\0' > "$tmp/found" 2> /dev/null || :
  ! tr '\0\n' '\n\0' < "$tmp/found" | grep -aP '\x00' | tr '\0' '?' | grep . >&2 || fail 'Rename that directory: its name has a line break.'
  sort -z "$tmp/found" | tr '\0' '\n' | while IFS= read -r line; do (
    dir=${line#*/}
    case $line in
    .git/*) is_repository "$dir/.git" ;;
    */.git | */logs | */refs/remotes/*) false ;;
    */.git/*) [ -d "$dir/objects" ] && is_repository "$dir" ;;
    *) is_repository "$dir" && git -C "$dir/.." check-ignore --quiet "$dir" && [ -z "$(git --git-dir="$dir" remote)" ] ;;
    esac || exit 0
    printf '%s\n' "$dir"
    enter "$dir"
    git worktree list --porcelain > "$tmp/trees"
    sed -n '1d; s/^worktree //p' "$tmp/trees"
  ) done >> "$tmp/places"
}

# Lists all that may be work, in every repository of the copy. The host decides which of it is.
# $1 is the tree that the host has sent, for a copy that lacks the ref $sent.
state() {
  first=$1
  is_repository .git || fail "$top is no longer a git repository"
  main=$(common_dir)
  : > "$tmp/examined"
  : > "$tmp/visited"
  printf '%s\n' "$top" > "$tmp/places"
  # The list grows while it is read.
  while IFS= read -r place <&3; do
    if [ ! -d "$place" ] || grep -qxF "$place" "$tmp/visited"; then continue; fi
    printf '%s\n' "$place" >> "$tmp/visited"
    case $place in "$top"/*) ;; *) search "$place" ;; esac
    set +e
    (set -e; examine "$place")
    status=$?
    set -e
    [ "$status" = 0 ] || fail "(in $place)"
  done 3< "$tmp/places"
}

# Prints the id of a commit that holds an object, since git expects only commits in a remote's refs.
# An annotated tag becomes the message.
as_commit() {
  case $(git cat-file -t "$1") in
  commit) echo "$1" && return ;;
  tag) message=$(git cat-file tag "$1") ;;
  *) message='An object that is no commit' ;;
  esac
  content=$(resolve "$1^{tree}" 2> /dev/null || printf '100644 blob %s\tblob\n' "$(resolve "$1^{blob}")" | git mktree)
  commit "$message" "$content" "$(resolve "$1^{commit}" 2> /dev/null)"
}

# Gives objects refs in the copy's own repository, from which the host can fetch them. Each line of
# the input has a ref, an id and a directory. It prints the id that each ref has got.
keep() {
  main=$(common_dir) format=$(git rev-parse --show-object-format)
  while IFS='	' read -r ref id dir; do
    (
      case $dir in /*) enter "$dir" ;; *) enter "./$dir" ;; esac
      [ -w "$(common_dir)/objects" ] || fail "the repository belongs to another user: run sudo chown -R $(id -un) $PWD in the guest"
      id=$(as_commit "$id")
      git update-ref "$ref" "$id"
      if [ "$(common_dir)" = "$main" ]; then
        :
      elif [ "$(git rev-parse --is-shallow-repository) $(git rev-parse --show-object-format)" = "false $format" ]; then
        git send-pack --force "$top" "$ref:$ref" > /dev/null 2> "$tmp/said" || fail "$(cat "$tmp/said")"
      else # the host could not take this history as it is, so its commits get new ids
        git fast-export --use-done-feature --reencode=no "$ref" | GIT_WORK_TREE=$top git --git-dir="$main" fast-import --quiet --force --done
      fi
    ) < /dev/null
    git rev-parse --verify "$ref"
  done
}

if [ "$action" != files ] && [ "$action" != make_lasting ]; then
  cd -P "$top"
  top=$PWD
fi
"$action" "$@"
