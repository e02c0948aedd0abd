# Continues copy-common.sh: separates the guest's commits from the host's uncommitted changes, and sends them.
# shellcheck disable=SC2154 # copy-common.sh sets the variables

# Prints the number of commits that HEAD has gained.
count() {
  base=$(resolve "$sent^") || base=--branches
  git rev-list --ignore-missing --count HEAD --not "$base" --remotes --
}

# Lists the commits from $2 to $1, of which the host may have some.
commits() {
  spare_disk
  git rev-list "$1" ${2:+"^$2"} --
}

# Prints the mode and id of a path in the commit $1. The path $2 is quoted as git does.
entry() {
  git ls-tree -r "$1" > "$tmp/entries"
  path=$2 awk -F '\t' '$2 == ENVIRON["path"] { split($1, f, " "); e = f[1] " " f[3] } END { print e }' "$tmp/entries"
}

# Prints the blob $1 without the changes from the blob $2 to the blob $3, or fails.
without() {
  for blob; do
    [ "$(git cat-file -s "$blob")" -lt 16000000 ] && git cat-file blob "$blob" > "$tmp/$blob" || return
  done
  git merge-file --quiet --stdout "$tmp/$1" "$tmp/$3" "$tmp/$2" > "$tmp/merged" 2> /dev/null || return
  rm -f "$tmp/$1" "$tmp/$2" "$tmp/$3"
  git hash-object -w --no-filters "$tmp/merged"
}

# Sets the variable new to the commit that replaces $1.
replacement() { eval "new=\${new_$1:-$1}"; }

# Prints the changes in the file touched without the host's part. Each line there has the mode and id
# of a file in the commit, in the host's HEAD and on the host's disk, and whether the host has sent the
# first of these. $@ are the commit's other parents.
separate() {
  while read -r mode id old_mode old_id host_mode host_id same path; do
    for other; do
      [ "$(entry "$other" "$path")" = "$([ "$mode" = 000000 ] || echo "$mode $id")" ] || continue
      replacement "$other"
      found=$(entry "$new" "$path")
      printf '%s\t%s\n' "${found:-$mode $id}" "$path"
      [ -n "$found" ] || printf '0 %s\t%s\n' "$id" "$path"
      continue 2
    done
    if [ "$same" = 1 ]; then
      mode=$old_mode id=$old_id
    elif [ "${mode%???}${old_mode%???}${host_mode%???}" = 100100100 ] && blob=$(without "$id" "$old_id" "$host_id"); then
      id=$blob
      [ "$mode" != "$host_mode" ] || mode=$old_mode
    else
      printf 'mixed\t%s %s\t%s\n' "$host_mode" "$host_id" "$path" >&3
    fi
    printf '%s %s\t%s\n' "$mode" "$id" "$path"
  done < "$tmp/touched"
}

# Replaces the commit $1, whose parents follow, by one without the host's changes, if it has any.
subtract() {
  original=$1 parents= moved=
  shift
  for parent; do
    replacement "$parent"
    parents="${parents}\\nparent $new"
    [ "$new" = "$parent" ] || moved=true
  done
  first=${1:-$empty}
  [ $# = 0 ] || shift
  git diff-tree -r "$first" "$original" > "$tmp/changes"
  : > "$tmp/touched"
  touched=$tmp/touched awk -F '\t' '
    { split(substr($1, 2), f, " "); now = f[2] " " f[4] }
    FILENAME == ARGV[1] { host[$2] = f[1] " " f[3] " " now; sent[$2, now]; next }
    $2 in host { print now, host[$2], (($2, now) in sent), $2 > ENVIRON["touched"]; next }
    { print }
  ' "$tmp/hosts" "$tmp/changes" > "$tmp/own"
  [ -n "$moved" ] || [ -s "$tmp/touched" ] || return 0
  separate "$@" > "$tmp/separated"
  replacement "$first"
  # The guest's files come last, in case one is in the place of a directory that the host has removed.
  content=$(cat "$tmp/separated" "$tmp/own" | apply "$new")
  if [ "$original" = "$edits" ] && [ "$content" = "$(resolve "$new^{tree}")" ]; then
    [ "$new" != "$empty" ] || new=none
  elif [ -z "$moved" ] && [ "$content" = "$(resolve "$original^{tree}")" ]; then
    return 0
  else
    git cat-file commit "$original" > "$tmp/commit"
    # A signature would no longer be valid.
    sed -E "1s/.*/tree $content$parents/; 2,/^\$/ { /^(parent|gpgsig|gpgsig-sha256|mergetag)? /d }" "$tmp/commit" > "$tmp/rewritten"
    new=$(git hash-object -t commit -w "$tmp/rewritten")
  fi
  eval "new_$original=$new"
  printf 'new\t%s\t%s\n' "$original" "$new"
}

# Rewrites the history of the commit $1 without the host's uncommitted changes. $1 is HEAD ($2), or has
# the edits on top of that. The input has the commits to leave as they are, each after a ^. It prints:
#   new OLD NEW         a commit and its replacement, which is "none" if nothing remains
#   mixed ENTRY PATH    the host's version of a file in which the two sides' changes are inseparable
#   apart               if the commit $3 is not part of HEAD, but still on a branch
rewrite() {
  spare_disk
  read_sent
  empty=$(git hash-object -t tree /dev/null) edits=
  [ "$1" = "$2" ] || edits=$1
  if [ -n "$3" ] && ! git merge-base --is-ancestor "$3" "$1" 2> /dev/null && [ -n "$(git for-each-ref --contains "$3" refs/heads 2> /dev/null)" ]; then
    echo apart
  fi
  git rev-list --reverse --topo-order --parents --stdin "$1" ${base:+"^$base"} -- > "$tmp/commits"
  # What an unfinished operation has staged belongs in the commit that concludes it.
  for version in $index_tree $sent_tree; do git diff-tree -r "${operation_tree:-${base:-$empty}}" "$version"; done > "$tmp/hosts"
  [ -s "$tmp/hosts" ] || return 0
  while read -r line <&4; do
    # shellcheck disable=SC2086 # a commit and its parents
    subtract $line
  done 3>&1 4< "$tmp/commits"
}

# Prints a pack with the revisions in the input. Large files are not read into memory.
pack() {
  spare_disk
  git -c core.bigFileThreshold=16m -c pack.windowMemory=32m pack-objects --revs --stdout --quiet --delta-base-offset
}

# Frees the memory that spare_disk has taken.
release() { rm -rf "/dev/shm/${CCLOUDVM_SPARE:?}"; }
