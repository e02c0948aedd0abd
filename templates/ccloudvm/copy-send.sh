# Continues copy-common.sh: receives a checkout from the host.
# shellcheck disable=SC2154 # copy-common.sh sets the variables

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

# Removes the uncommitted changes and any unfinished operation from a copy. Ignored files stay.
clear_copy() {
  head=$(resolve HEAD) || :
  present=$(tree .git/index)
  # The host has this work, unless a program has written since the host looked.
  git update-ref --create-reflog refs/ccloudvm/replaced "$(commit 'The files before a refresh' "$present" "$head")"
  git read-tree --reset "$present"
  git read-tree --reset -u "${head:-$(git hash-object -t tree /dev/null)}"
  printf 'delete refs/ccloudvm/%s\n' index operation | git update-ref --stdin
  (cd .git && rm -rf MERGE_* AUTO_MERGE CHERRY_PICK_HEAD REVERT_HEAD REBASE_HEAD SQUASH_MSG sequencer rebase-merge rebase-apply info/attributes)
  git config core.sparseCheckout false
}

# The input is a tar archive with files for .git, and any others that are in no tree. $1 is the hash
# function. If $2 is "again", an earlier copy is reused, and the commit that it began with is printed.
files() {
  make_top
  cd "$top"
  if [ "$2" = again ] && is_repository .git; then
    clear_copy
    resolve "$sent^" || :
  else
    rm -rf .git # of an interrupted attempt
    git init --quiet --template= --object-format="$1"
  fi
  tar --extract --warning=no-timestamp
}

# Gives the index the host's staged changes (the tree $1), conflicts and intents to add.
stage() {
  git update-ref "refs/ccloudvm/$2" "$(commit 'The index that the host has sent' "$1" "$head")"
  git diff-tree -r -z --name-only "${head:-$(git hash-object -t tree /dev/null)}" "$1" > "$tmp/staged"
  [ ! -s "$tmp/staged" ] || git --literal-pathspecs reset --quiet "$1" --pathspec-from-file="$tmp/staged" --pathspec-file-nul
  git update-index -z --index-info < .git/ccloudvm/conflicts
  xargs -0r sh -ec 'for f; do
    if [ -e "$f" ] || [ -L "$f" ]; then gone=; else gone=true; install -D -m 644 /dev/null "./$f"; fi
    git -c core.sparseCheckout=false --literal-pathspecs add --force --intent-to-add -- "$f"
    [ -z "$gone" ] || rm "./$f"
  done' sh < .git/ccloudvm/intents
}

# The input is a pack. $1 is the branch to be on, or a commit, $2 the tree to check out, and $3 the
# host's stamp for this state. If the index is unlike HEAD, $4 and $5 are the arguments of stage.
history() {
  while IFS='	' read -r key value; do git config "$key" "$value"; done < .git/ccloudvm/settings
  if [ -e .git/ccloudvm/partial ]; then git index-pack --stdin --promisor; else git index-pack --stdin; fi > /dev/null
  git update-ref --stdin < .git/ccloudvm/refs
  case $1 in
  refs/*) git symbolic-ref HEAD "$1" ;;
  *) git update-ref --no-deref HEAD "$1" ;;
  esac
  present=$2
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
  [ -z "${4-}" ] || stage "$4" "$5"
  # Git would have ended the operation above.
  [ ! -d .git/ccloudvm/operation ] || cp -R .git/ccloudvm/operation/. .git
  rm -r .git/ccloudvm
  # Git ignores a submodule until it is initialised. That fails if .gitmodules does not list it.
  git ls-files -z --stage | sed -zn 's/^160000 [^\t]*\t//p' |
    xargs -0r sh -c 'for f; do [ ! -e "$f/.git" ] || git --literal-pathspecs submodule --quiet init -- "$f" 2> /dev/null || :; done' sh
  present=$(tree .git/index)
  git update-ref "$sent" "$(commit "The files that the host has sent: $3" "$present" "$head")"
  echo "$present"
}

# Prints the stamp that history was given.
stamp() { git for-each-ref --format='%(subject)' "$sent" | sed 's/.* //'; }
