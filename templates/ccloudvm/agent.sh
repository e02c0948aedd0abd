# Installs and runs a coding agent, as the user. tmux keeps it running without a terminal.
# $1 is a function below.
set -e

run=/run/lock/ccloudvm-agent # a tmpfs, which works while the disk is full
kept=$HOME/.local/state/ccloudvm/agent
programs=$HOME/.local/share/ccloudvm/agents

# Installs the npm package $2 for the agent $1. The agent gets its own Node.js, which is not on the
# PATH: the project's may be too old for the agent, and the agent's commands need the project's.
install() {
  dir=$programs/$1
  [ "$(cat "$dir/package" 2> /dev/null)" != "$2" ] || return 0
  cd /
  rm -rf "$dir"
  mkdir -p "$dir/commands"
  if ! node=$(mise where node@24 2> /dev/null); then
    node=$dir/node
    mise install-into --quiet node@24 "$node"
  fi
  PATH=$node/bin:$PATH npm install --global --prefix "$dir" --cache "$dir/cache" --loglevel error --no-audit --no-fund --no-update-notifier -- "$2"
  rm -rf "$dir/cache"
  for program in "$dir"/bin/*; do
    interpreter=
    ! head -c 100 "$program" | grep -qa '^#!.*node' || interpreter=$node/bin/node
    printf '#!/bin/sh\nexec %s "%s" "$@"\n' "$interpreter" "$program" > "$dir/commands/${program##*/}"
    chmod +x "$dir/commands/${program##*/}"
  done
  printf '%s\n' "$2" > "$dir/package"
}

running() {
  [ -s "$run/pid" ] && [ ! -e "$run/status" ] && read -r pid < "$run/pid" && kill -0 "$pid" 2> /dev/null
}

# Prints running, the exit status, or nothing if the agent was interrupted.
state() {
  if running; then echo running; else cat "$run/status" 2> /dev/null || cat "$kept/status" 2> /dev/null || :; fi
}

# shellcheck disable=SC2016 # it runs in the pane
runner='run=$0 kept=$1
trap : HUP INT QUIT TERM
agent() { env -u TMUX -u TMUX_PANE sh "$run/script"; }
if [ "$2" = true ]; then
  agent < /dev/null > "$kept/out" 2> "$kept/err"
  status=$?
else
  agent
  status=$?
  printf "%s\n" "$(tmux capture-pane -p -J -S -)" | cat -s > "$kept/err"
fi
echo "$status" > "$kept/status"
sync
echo "$status" > "$run/status"'

# Starts the agent $1 with the script on the input. If $2 is true, its output goes to files.
start() {
  ! running || { echo 'another command has just started an agent there' >&2; exit 1; }
  mkdir -p "$run" "$kept"
  if [ -e "$kept/out" ]; then
    rm -f "$run/status" "$run/socket" "$kept/status" "$kept/out" "$kept/err"
    sync "$kept" # or a power failure could bring the last status back
  fi
  : > "$kept/out"
  : > "$kept/err"
  cat > "$run/script"
  cat > "$run/tmux.conf" << 'END'
set -g prefix None
unbind C-b
bind -n 'C-\' detach-client
set -g default-terminal tmux-256color
set -g history-limit 10000
set -g mouse on
set -g status-style dim
set -g status-format[0] '#{@title}'
set -s escape-time 10
set -s focus-events on
set -s extended-keys on
set -as terminal-features ',xterm*:RGB:extkeys'
END
  PATH=$programs/$1/commands:$PATH tmux -u -S "$run/socket" -f "$run/tmux.conf" \
    new-session -d -x 120 -y 40 -P -F '#{pane_pid}' sh -c "$runner" "$run" "$kept" "$2" > "$run/pid"
}

# Shows the agent's terminal, with the status line $1.
attach() {
  running || return 0
  infocmp "$TERM" > /dev/null 2>&1 || export TERM=xterm-256color
  exec tmux -u -S "$run/socket" set -g @title "$1" \; attach-session
}

await() { ! running || tail --pid="$pid" -s 0.2 -f /dev/null; }

# Prints the agent's output from its beginning to its end.
follow() {
  set --
  ! running || set -- --pid="$pid" -s 0.2 -f
  [ -e "$kept/err" ] || return 0
  tail -c +1 "$@" "$kept/err" >&2 &
  tail -c +1 "$@" "$kept/out"
  wait
}

stop() {
  running || return 0
  kill -TERM "-$pid"
  timeout 10 tail --pid="$pid" -s 0.2 -f /dev/null || kill -KILL "-$pid"
}

"$@"
