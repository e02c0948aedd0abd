"""Gives the guest the host's settings. If nothing has changed, it writes and starts nothing."""
import json
import os
import subprocess
from typing import Any, Callable, Dict

import files
import login
import proxy
import worker

KNOWN_NAME = "/var/lib/ccloudvm/hostname"  # hosts.sh writes it
GIT_SYSTEM, GIT_OURS = "/etc/gitconfig", "/etc/gitconfig.ccloudvm"


def update_hosts(script: str) -> None:
    if files.read(KNOWN_NAME).strip() != os.uname().nodename.split(".")[0]:
        subprocess.check_call(["/bin/sh", "-c", script])


def update_proxy(settings: Dict[str, Any]) -> None:
    if files.read(proxy.STAMP).strip() != settings["stamp"]:
        with login.following_values():
            proxy.apply(json.dumps(settings))


def update_git(config: str) -> None:
    """Stores git's default identity. It is included at the top of the system's file, so every
    setting of the guest's own wins. The include is added only once, and never through a link."""
    if not config or files.read(GIT_OURS) == config:
        return
    if not os.path.exists(GIT_OURS) and not os.path.islink(GIT_SYSTEM):
        include = "[include]\n\tpath = %s\n" % os.path.basename(GIT_OURS)
        files.replace(GIT_SYSTEM, include + files.read(GIT_SYSTEM))
    files.replace(GIT_OURS, config)


def apply(hosts: str, proxy: Dict[str, Any], git: str) -> Dict[str, str]:
    """Returns the failure of each part that has failed. Advice for the user goes to the output."""
    failures = {}
    parts: Dict[str, Callable[[], None]] = {
        "hosts": lambda: update_hosts(hosts),
        "proxy": lambda: update_proxy(proxy),
        "git": lambda: update_git(git),
    }
    for name, update in parts.items():
        try:
            update()
        except Exception as error:
            failures[name] = worker.describe(error)
    return failures
