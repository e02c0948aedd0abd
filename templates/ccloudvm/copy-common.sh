# Works on the guest's copy of a checkout, as the user. The host appends another of the files copy-*.sh,
# and a call of the function $1. $2 is the copy's top.
# shellcheck disable=SC2034 # the appended file uses the variables
set -e
action=$1 top=$2
shift 2

# Names are bytes, and a build under sudo may have left repositories that belong to root.
export LC_ALL=C GIT_NO_LAZY_FETCH=1 GIT_CONFIG_COUNT=4 GIT_CONFIG_KEY_0=core.quotePath GIT_CONFIG_VALUE_0=true \
  GIT_CONFIG_KEY_1=safe.directory GIT_CONFIG_VALUE_1='*' GIT_CONFIG_KEY_2=core.safecrlf GIT_CONFIG_VALUE_2=false \
  GIT_CONFIG_KEY_3=core.splitIndex GIT_CONFIG_VALUE_3=false
tmp=$(mktemp -dp /dev/shm 2> /dev/null || mktemp -d) # the disk may be full
trap 'rm -rf "$tmp"' EXIT

# In each repository that the host has sent, this commit has the files that the guest began with. Its
# parent is the host's HEAD. Beside it, refs/ccloudvm/index has the host's staged changes, if any. That
# ref is refs/ccloudvm/operation if they belong to an unfinished merge, rebase or the like.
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
  git write-tree --missing-ok
)

is_repository() { git rev-parse --resolve-git-dir "$1" > /dev/null 2>&1; }

# Goes to a directory. Git can then use a repository there whose work tree is gone.
enter() {
  cd "$1"
  if [ ! -e .git ] && is_repository .; then export GIT_DIR="$PWD" GIT_WORK_TREE="$PWD"; fi
}

common_dir() { (cd "$(git rev-parse --git-common-dir)" && pwd -P); }

# Keeps new objects in memory if the host asks for that, which it does when the disk may be full.
spare_disk() {
  [ -n "${CCLOUDVM_SPARE-}" ] || return 0
  GIT_ALTERNATE_OBJECT_DIRECTORIES=$(common_dir)/objects
  export GIT_ALTERNATE_OBJECT_DIRECTORIES GIT_OBJECT_DIRECTORY="/dev/shm/$CCLOUDVM_SPARE"
  mkdir -p "$GIT_OBJECT_DIRECTORY"
}

# Sets the trees of the three refs above, and base to the host's HEAD. Each may be empty.
read_sent() {
  sent_tree= sent_parent= index_tree= operation_tree=
  eval "$(git for-each-ref --format='%(refname:lstrip=-1)_tree=%(tree) %(refname:lstrip=-1)_parent=%(parent)' \
    "$sent" refs/ccloudvm/index refs/ccloudvm/operation)"
  base=$sent_parent
}

# Prints the id of the tree $1 after the changes in the input, which git diff-tree has listed.
apply() (
  scratch ''
  git -c core.sparseCheckout=false read-tree "$1"
  sed -E 's/^:[0-7]+ ([0-7]+) [0-9a-f]+ ([0-9a-f]+) ./\1 \2/' | git -c core.sparseCheckout=false update-index --index-info
  git write-tree --missing-ok
)

if [ "$action" != files ] && [ "$action" != make_lasting ]; then
  cd -P "$top"
  top=$PWD
fi
