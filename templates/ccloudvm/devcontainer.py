#!/usr/bin/python3 -I
"""Runs a project's dev container with the reference CLI. `ccloudvm up` installs this program.

up CONFIG   starts the container for the working directory, and forwards its forwardPorts
rebuild     replaces the container with a new one
exec DIRECTORY [NAME=VALUE...] -- [COMMAND...]
            runs a command or a shell in it
"""

import glob
import json
import os
import shutil
import signal
import socket
import subprocess
import sys
import threading
from contextlib import suppress
from pathlib import Path
from typing import Any

STATE = Path.home() / ".ccloudvm-up/devcontainer.json"
UNIT = "ccloudvm-forward-ports"
SHELL = 's=$(grep "^$(id -un):" /etc/passwd | cut -d: -f7); [ -x "$s" ] || s=sh; exec "$s" -l'


def cli(verb: str, workspace: str, config: str, *args: str, **options: Any) -> Any:
    """Runs the CLI outside the project, whose own version of Node.js may be too old for it."""
    if not shutil.which("devcontainer"):
        sys.exit('devcontainer is missing: add node and "npm:@devcontainers/cli" to the tools')
    argv = ["devcontainer", verb, "--workspace-folder", workspace, "--config", config, *args]
    return subprocess.run(argv, cwd="/", **options)


def inspect(container: str) -> Any:
    found = subprocess.run(["docker", "inspect", container], capture_output=True)
    return json.loads(found.stdout)[0] if found.returncode == 0 else {"State": {"Pid": 0}}


def load() -> Any:
    with suppress(OSError, ValueError):
        return json.loads(STATE.read_text())
    return {}


def up(workspace: str, config: str, *args: str) -> None:
    if not list(Path(config).parent.glob("*devcontainer-lock.json")):
        args += ("--no-lockfile",)
    args += ("--include-merged-configuration",)
    done = cli("up", workspace, config, *args, stdout=subprocess.PIPE)
    result = json.loads((done.stdout.splitlines() or ["{}"])[-1])
    state, container = load(), result.get("containerId")
    if container and container != state.get("container"):
        text = Path(config).read_text(errors="replace")
        state = dict(workspace=workspace, config=config, container=container, text=text)
    # The CLI runs postCreateCommand and the like once, even if they fail.
    if container and "Command from" in result.get("description", ""):
        state["failed"] = result["description"]
    STATE.write_text(json.dumps(state))
    rebuild = "`ccloudvm run --vm -- ccloudvm-devcontainer rebuild` replaces the container"
    if state.get("failed"):
        sys.exit(f"{state['failed']} After you have fixed that, {rebuild}.")
    if done.returncode != 0:
        sys.exit(result.get("description") or done.returncode)
    if state["text"] != Path(config).read_text(errors="replace"):
        print(f"warning: the container is older than its configuration; {rebuild}.")
    subprocess.run(["sudo", "systemctl", "stop", UNIT], stderr=subprocess.DEVNULL)
    ports = [str(port) for port in result["mergedConfiguration"].get("forwardPorts") or []]
    if ports:
        service = ["sudo", "systemd-run", "-qG", "--service-type=forking", "--unit", UNIT]
        sys.exit(subprocess.call([*service, __file__, "forward", container, *ports]))


def execute(directory: str, *words: str) -> None:
    state = load()
    if not state or not inspect(state["container"])["State"]["Pid"]:
        sys.exit("the dev container is not running: run `ccloudvm up`, or pass --vm for the VM")
    # docker exec passes no signals on, so the command's processes are found by a variable.
    mark = "CCLOUDVM_COMMAND=" + os.urandom(8).hex()

    def end(number: int, _: object) -> None:
        subprocess.run(["sudo", __file__, "kill", mark])
        sys.exit(128 + number)

    for number in signal.SIGTERM, signal.SIGHUP:
        signal.signal(number, end)
    if Path(directory).is_relative_to(state["workspace"]):
        directory = "./" + os.path.relpath(directory, state["workspace"])
    dashes = words.index("--")
    argv = ["env", mark, *words[:dashes], "sh", "-c", 'cd "$0" && exec "$@"', directory]
    argv += words[dashes + 1 :] or ["sh", "-c", SHELL]
    sys.exit(cli("exec", state["workspace"], state["config"], *argv).returncode)


def kill(mark: str) -> None:
    for path in glob.glob("/proc/[0-9]*/environ"):
        with suppress(OSError):
            if mark.encode() in Path(path).read_bytes().split(b"\0"):
                os.kill(int(path.split("/")[2]), signal.SIGTERM)


def copy(source: socket.socket, target: socket.socket) -> None:
    with suppress(OSError):
        while data := source.recv(1 << 16):
            target.sendall(data)
    with suppress(OSError):
        target.shutdown(socket.SHUT_WR)


def relay(client: socket.socket, host: str, port: int) -> None:
    with client, suppress(OSError), socket.create_connection((host, port), 30) as server:
        server.settimeout(None)
        threading.Thread(target=copy, args=(client, server)).start()
        copy(server, client)
        client.shutdown(socket.SHUT_RDWR)


def accept(listener: socket.socket, host: str, port: int) -> None:
    while True:
        threading.Thread(target=relay, args=(listener.accept()[0], host, port)).start()


def forward(container: str, *ports: str) -> None:
    """Listens in the VM, and connects from the container's network. A port may be HOST:PORT."""
    found, threads = inspect(container), []
    if found["HostConfig"]["NetworkMode"] == "host":
        return
    for entry in ports:
        host, _, port = entry.rpartition(":")
        with suppress(OSError):  # Docker has published it already
            listener = socket.create_server(("127.0.0.1", int(port)))
            args = listener, host or "localhost", int(port)
            threads.append(threading.Thread(target=accept, args=args))
    # Use the container's resolver, which knows the other services.
    os.unshare(os.CLONE_NEWNS)  # type: ignore
    subprocess.run(["mount", "--make-rprivate", "/"], check=True)
    subprocess.run(["mount", "--bind", found["ResolvConfPath"], "/etc/resolv.conf"], check=True)
    os.setns(os.open(f"/proc/{found['State']['Pid']}/ns/net", os.O_RDONLY))  # type: ignore
    if os.fork() == 0:
        for thread in threads:
            thread.start()
        signal.pause()


def main(verb: str = "", *args: str) -> None:
    if verb == "up":
        up(os.getcwd(), os.path.abspath(args[0]))
    elif verb == "rebuild" and (state := load()):
        up(state["workspace"], state["config"], "--remove-existing-container")
    elif verb == "exec":
        execute(*args)
    elif verb == "forward":
        forward(*args)
    elif verb == "kill":
        kill(*args)
    else:
        sys.exit(__doc__)


if __name__ == "__main__":
    main(*sys.argv[1:])
