"""Follows the containers that a project's commands start with Docker Compose."""
import json
import subprocess
import time
from contextlib import suppress
from typing import Any, Dict, List

import files

SERVICES = "label=com.docker.compose.oneoff=False"


def docker(*arguments: str) -> str:
    """Returns a command's output, which is empty if Docker is missing."""
    with suppress(FileNotFoundError):
        done = subprocess.run(["docker", *arguments], stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
        return done.stdout.decode(errors="replace")
    return ""


class Container:
    def __init__(self, info: Dict[str, Any], began: str) -> None:
        state = info["State"]
        self.name: str = info["Name"].lstrip("/")
        self.new: bool = state["StartedAt"] > began
        self.state: str = state["Status"]
        self.status: int = state["ExitCode"]
        self.health: str = (state.get("Health") or {}).get("Status", "") if self.state == "running" else ""
        published = (info["NetworkSettings"].get("Ports") or {}).values()
        self.ports = [int(binding["HostPort"]) for bindings in published for binding in bindings or []]


def services(began: float) -> List[Container]:
    """Lists the containers of Compose's services. A new one has started since began."""
    since = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(began)) + ("%.9f" % (began % 1))[1:]
    ids = docker("ps", "-q", "--all", "--filter", SERVICES).split()
    return [Container(info, since) for info in json.loads(ids and docker("inspect", *ids) or "[]")]


def restart() -> None:
    filters = SERVICES, "label=devcontainer.local_folder"
    ids = {id for wanted in filters for id in docker("ps", "-q", "--filter", wanted).split()}
    if ids:
        subprocess.call(["docker", "restart", *sorted(ids)], stdout=subprocess.DEVNULL)


def await_new(began: float, patience: float) -> List[int]:
    """Waits until the new containers have run for a moment and are healthy, and returns their
    ports. Compose's --wait would fail for a service that does a job and exits with 0."""
    def limit(c: Container) -> float:
        if c.health == "starting":
            return 30 * patience
        return patience if c.state == "restarting" else patience / 4 if c.new else 0

    start = time.monotonic()
    while True:
        found = services(began)
        if time.monotonic() - start >= max(map(limit, found), default=0):
            return [port for c in found if c.new for port in c.ports]
        time.sleep(1)


def first_failure(began: float) -> str:
    """Describes the first container that has failed, and shows its last output."""
    for c in services(began):
        if c.health == "starting":
            files.write_all(2, "warning: %s has not passed its health check yet\n" % c.name)
        crashed = c.status != 0 and (c.state == "restarting" or c.new and c.state == "exited")
        if crashed or c.health == "unhealthy":
            subprocess.call(["docker", "logs", "--tail", "20", c.name], stdout=2)
            return c.name + (" exited with status %d" % c.status if crashed else " is unhealthy")
    return ""
