# Sourced before the README's commands (TestSystemREADMEDebian13).
set -eu
. /mnt/prints.sh

# The download comes from the host.
curl() {
  case $* in
  *https://github.com/ciaocloud/ciao/releases/latest/download/ciao-linux-amd64.tar.gz*) cat /mnt/ciao.tar.gz ;;
  *) command curl "$@" ;;
  esac
}

# own_project deploys this directory. The first attempt has no access to Docker, and prints a remedy.
own_project() (
  cd ~/readme
  if refusal=$(ciao compose up 2>&1); then
    echo "the user had access to Docker without asking for it"
    exit 1
  fi
  echo "$refusal"
  eval "$(grep -o '`sudo [^`]*`' <<<"$refusal" | tr -d '`')"
  ciao compose up
  prints 'Built by its owner' 'curl -s http://own.localhost'
)

trap 'echo "+ ($SECONDS s) $BASH_COMMAND"' DEBUG
