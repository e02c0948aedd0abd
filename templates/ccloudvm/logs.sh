# Prints the end of the output of a project's servers and containers, and follows it if $1 is true.
follow=$1 projects=$(docker compose ls --all --quiet 2> /dev/null)
trap 'trap - TERM; kill 0' TERM HUP
for project in $projects; do
  docker compose --project-name "$project" logs --tail 200 --follow="$follow" &
done
cd ~/.ccloudvm-up 2> /dev/null && set -- ????????.log
if [ -e "$1" ]; then
  if $follow; then tail -n 200 -F "$@" 2> /dev/null; else tail -n 200 "$@"; fi &
elif [ -z "$projects" ]; then
  echo 'ccloudvm: `ccloudvm up` has started no server in this VM' >&2
  exit 3
fi
wait
