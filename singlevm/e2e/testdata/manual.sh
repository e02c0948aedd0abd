# What bash knows before it runs the commands of a page (TestMachineManual). Each line of the script
# has the number that it has in the page.
unset BASH_ENV XDG_CONFIG_HOME
set -eu -o pipefail

. "${BASH_SOURCE[0]%/*}/../machinetest/testdata/prints.sh"

# Everything that the page before left in the cluster goes.
(
  for tenant in blue green; do
    eval "$(singlevm env $tenant)"
    ciao delete instance --all --wait
    ciao list external-ips -f '{{.address}}' | xargs -r ciao delete external-ip
    ciao list volumes -f '{{.id}}' | xargs -r ciao delete volume
    ciao list workloads -f '{{if eq .visibility "private"}}{{.name}}{{end}}' | xargs -r ciao delete workload
    ciao list images -f '{{if eq .visibility "private"}}{{.name}}{{end}}' | xargs -r ciao delete image
    ciao list ssh-keys -f '{{.name}}' | xargs -r ciao delete ssh-key
  done
) > /dev/null 2> /tmp/emptied || { cat /tmp/emptied; exit 1; }
eval "$(singlevm env)"

trap 'printf "\n%s:%s ended with %s: %s\n" "$PAGE" "$LINENO" "$?" "$BASH_COMMAND"' ERR
trap 'printf "\n+ %s:%s (%s s): %s\n" "$PAGE" "$LINENO" "$SECONDS" "$BASH_COMMAND"' DEBUG
