#!/bin/sh
# ccloudvm's wrapper of git. Hook managers such as husky set core.hooksPath during an install. In a
# repository that is mounted from the host, the host's git would then run hooks whose programs exist
# only in this guest. So that one setting is stored in the guest.
git=/usr/bin/git
case $1 in config) ;; *) exec "$git" "$@" ;; esac

# Prints the value if the arguments of `git config` set core.hooksPath for this repository.
hooks_path() {
  while [ "$1" = set ] || [ "$1" = --local ] || [ "$1" = --replace-all ]; do shift; done
  [ $# = 2 ] && [ "$(printf %s "$1" | tr '[:upper:]' '[:lower:]')" = core.hookspath ] && printf %s "$2"
}

if value=$(shift; hooks_path "$@") && repository=$("$git" rev-parse --absolute-git-dir 2> /dev/null); then
  case $(findmnt -no FSTYPE -T "$repository") in *9p | *virtiofs)
    own=$HOME/.config/git/hooks-$(printf %s "$repository" | cksum | cut -d' ' -f1)
    mkdir -p "${own%/*}" && "$git" config --file "$own" core.hooksPath "$value" &&
      "$git" config --global "includeIf.gitdir:$(printf %s "$repository" | sed 's/[][*?\\]/\\&/g').path" "$own"
    exit ;;
  esac
fi
exec "$git" "$@"
