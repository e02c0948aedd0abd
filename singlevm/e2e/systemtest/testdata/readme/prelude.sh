# Sourced before the README's commands (TestSystemREADMEDebian13).
set -eu
. ciao/singlevm/e2e/machinetest/testdata/prints.sh

# The clone and its programs come from the host, because an emulated guest would compile for hours.
# For the same reason, `make test` is left to .ci/run, which also runs it as an ordinary user.
git() { [ "$1" = clone ]; }
make() { [ "$1" = test ] || command make -o build "$@"; }

# own_project deploys this directory. The first attempt has no access to Docker, and prints a remedy.
own_project() (
  cd ~/ciao/singlevm/e2e/systemtest/testdata/readme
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
