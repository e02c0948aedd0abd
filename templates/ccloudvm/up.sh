# Functions that run a project's up commands; ccloudvm/project/commands.go appends the calls.
# Standard error is for the user, and standard output has reports for ccloudvm. With nothing to do
# they start no program, because that is slow under emulation.
#
# Each server has its own session, and the files ID.pid, ID.log, ID.status once it has ended, and
# ID.awaited once up has waited for it. The ID "up" stands for this script.
_dir=$HOME/.ccloudvm-up
[ -d "$_dir" ] || mkdir "$_dir" || exit

# has_session ID sets $_pid. A session's leader keeps its pid file open, which distinguishes it from
# a later process with the same pid.
# shellcheck disable=SC3013
has_session() { [ -s "$_dir/$1.pid" ] && read -r _pid < "$_dir/$1.pid" && [ "/proc/$_pid/fd/9" -ef "$_dir/$1.pid" ]; }
running() { has_session "$1" && [ ! -s "$_dir/$1.status" ]; }

# members prints the live processes in the session of $_pid.
members() {
  grep -lsE "\) [^Z] [0-9]+ [0-9]+ $_pid " /proc/[0-9]*/stat | while IFS=/ read -r _ _ _member _; do echo "$_member"; done
}

now() { IFS=. read -r _now _ < /proc/uptime; }

# stop ID ends a session, including what it runs with sudo.
stop() {
  has_session "$1" || return 0
  for _signal in TERM KILL; do
    for _member in $(members); do
      kill -s $_signal "$_member" || [ ! -e "/proc/$_member" ] || sudo -n sh -c "kill -s $_signal $_member"
    done 2> /dev/null
    now
    _end=$((_now + _patience))
    while [ -n "$(members)" ] && now && [ "$_now" -lt $_end ]; do sleep 0.2; done
  done
}

# begin VM SECONDS LONG ID... stops what an interrupted up left running, and all servers but these.
begin() {
  _vm=$1 _patience=$2 _long=$3 _since=
  shift 3
  stop up
  # On a full disk, servers would start without their pid files and logs.
  printf %16384s '' 2> /dev/null > "$_dir/up.probe" || exit
  : > "$_dir/up.probe"
  exec 9> "$_dir/up.pid"
  echo $$ >&9
  for _file in "$_dir"/*.pid; do
    _id=${_file##*/} && _id=${_id%.pid}
    case " up $* " in *" $_id "*) continue; esac
    ! running "$_id" || echo "$_vm: stopping a server" >&2
    stop "$_id"
    rm -f "$_dir/$_id".*
  done
}

# bound SOURCE TARGET ends the script unless that bind mount is in place.
# shellcheck disable=SC3013
bound() { [ "$1" -ef "$2" ] || { echo unbound; exit; }; }

# run NUMBER COMMAND [CHECK] waits for a command. If that fails, CHECK may report the cause. The output
# goes through a file, so that a daemon that it leaves behind does not keep the SSH session open.
run() {
  printf '%s$ %s\n' "$_vm" "$2" >&2
  : > "$_dir/up.log"
  sh -ec "$2" < /dev/null >> "$_dir/up.log" 2>&1 9>&- &
  tail -c +1 -s 0.05 --pid $! -f "$_dir/up.log" >&2
  wait $! || { _status=$?; ${3-}; echo "failed $1 $_status"; exit; }
}

# serve ID COMMAND starts a server unless it is running. The session's leader outlives the command,
# so that stop can still find the command's children.
serve() {
  if running "$1"; then
    printf '%s: already running: %s\n' "$_vm" "$2" >&2
    return
  fi
  stop "$1"
  rm -f "$_dir/$1.pid" "$_dir/$1.status" "$_dir/$1.awaited"
  [ ! -e "$_dir/$1.log" ] || mv -f "$_dir/$1.log" "$_dir/$1.log.old"
  printf '%s$ %s &\n' "$_vm" "$2" >&2
  {
    setsid sh -c 'sh -ec "$1" 9>&- & cd /; wait $!; echo $? > "$0"; exec sleep infinity' "$_dir/$1.status" "$2" &
    echo $! >&9
  } < /dev/null >> "$_dir/$1.log" 2>&1 9> "$_dir/$1.pid" || exit
}

# ports reports the TCP ports on which the session of $_pid listens, and fails if there are none.
ports() {
  _members=$(members)
  _ports=$(ss -Hltnp 2> /dev/null | while read -r _ _ _ _address _users; do
    for _member in $_members; do
      case $_users in *"pid=$_member,"*) echo "port ${_address##*:}"; break; esac
    done
  done)
  [ -n "$_ports" ] && echo "$_ports"
}

any_listens() {
  for _file in "$_dir"/*.pid; do
    _id=${_file##*/}
    ! { running "${_id%.pid}" && ports > /dev/null; } || return 0
  done
  return 1
}

# show_output ID prints the end of a server's output, unless that is unchanged.
show_output() {
  _last=$(tail -c 8000 "$_dir/$1.log" | tail -n 20)
  [ "$_last" = "$_shown" ] || printf '%s: a server does not listen yet; its output ends with:\n%s\n' "$_vm" "$_last" >&2
  _shown=$_last
}

# await NUMBER ID waits until a new server listens or ends. All servers share one deadline, which is
# the long one while none of them listens. A long wait shows the server's output, because watchers such
# as nodemon keep running after a crash.
await() {
  [ ! -e "$_dir/$2.awaited" ] || return 0
  now
  : "${_since:=$_now}"
  _show_at=$((_now + 15)) _shown=
  while running "$2" && ! ports; do
    now
    if [ $((_now - _since)) -ge "$_long" ] || { [ $((_now - _since)) -ge "$_patience" ] && any_listens; }; then
      ! running "$2" || ports || { show_output "$2"; echo "silent $1"; }
      break
    fi
    if [ "$_now" -ge "$_show_at" ]; then
      show_output "$2"
      _show_at=$((_now + 15))
    fi
    sleep 0.5
  done
  : > "$_dir/$2.awaited"
}

# check NUMBER ID ends the script if a server has failed.
check() {
  ! running "$2" || return 0
  _status=137 # the whole session was killed
  [ ! -s "$_dir/$2.status" ] || read -r _status < "$_dir/$2.status"
  [ "$_status" != 0 ] || { echo "ended $1"; return; }
  tail -n 20 "$_dir/$2.log" >&2
  echo "failed $1 $_status"
  exit
}

# container_ids [FLAG...] lists the containers of Compose's services.
container_ids() { docker ps -q --filter label=com.docker.compose.oneoff=False "$@" 2> /dev/null; }

# containers prints a line for each: new or old, name, state, exit status, health and ports. A new
# one has started since up began.
containers() {
  _began=$(date -ur "$_dir/up.pid" +%Y-%m-%dT%H:%M:%S.%N)
  container_ids --all | xargs -r docker inspect --format '
    {{- if gt .State.StartedAt "'"$_began"'"}}new{{else}}old{{end}} {{slice .Name 1}} {{.State.Status}}
    {{- ""}} {{.State.ExitCode}} {{with index .State "Health"}}{{.Status}}{{else}}none{{end}}
    {{- range .NetworkSettings.Ports}}{{range .}} {{.HostPort}}{{end}}{{end}}'
}

# await_containers waits until the new containers have run for a moment and are healthy, and reports
# their ports. Compose's --wait would fail for a service that does a job and exits with 0.
await_containers() {
  now
  _start=$_now
  while _list=$(containers) && now; do
    case $_list in
    *' running 0 starting'*) _limit=$((30 * _patience)) ;;
    *' restarting '*) _limit=$_patience ;;
    new* | *"
new "*) _limit=$((_patience / 4)) ;;
    *) _limit=0 ;;
    esac
    [ $((_now - _start)) -lt "$_limit" ] || break
    sleep 1
  done
  echo "$_list" | while read -r _age _ _ _ _ _ports; do
    for _port in $_ports; do [ "$_age" = old ] || echo "port $_port"; done
  done
}

# check_containers reports the first container that has failed.
check_containers() {
  containers | while read -r _age _name _state _status _health _; do
    case "$_age $_state $_status $_health" in
    *' running 0 unhealthy') _how='is unhealthy' ;;
    *' running 0 starting') echo "warning: $_name has not passed its health check yet" >&2; continue ;;
    'new exited '[1-9]* | *' restarting '[1-9]*) _how="exited with status $_status" ;;
    *) continue ;;
    esac
    docker logs --tail 20 "$_name" >&2
    echo "container $_name $_how"
    break
  done
}

restart_containers() {
  echo "$_vm: restarting the containers" >&2
  { container_ids; docker ps -q --filter label=devcontainer.local_folder; } | sort -u | xargs -r docker restart > /dev/null
}

# logs true|false prints the end of each server's and container's output, and follows it if true.
logs() {
  _follow=$1 _projects=$(docker compose ls --all --quiet 2> /dev/null)
  trap 'trap - TERM; kill 0' TERM HUP
  for _project in $_projects; do
    docker compose --project-name "$_project" logs --tail 200 --follow="$_follow" &
  done
  cd "$_dir" && set -- ????????.log
  if [ -e "$1" ]; then
    if $_follow; then tail -n 200 -F "$@" 2> /dev/null; else tail -n 200 "$@"; fi &
  elif [ -z "$_projects" ]; then
    echo 'ccloudvm: `ccloudvm up` has started no server in this VM' >&2
    exit 3
  fi
  wait
}
