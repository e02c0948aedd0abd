"""Runs commands as sshd would, without the cost of a login.

guestd does not imitate sshd and PAM. It copies what they gave a real login: the variables, groups,
limits and so on. The copy is used until one of the files that decide those has changed.
"""
import binascii
import json
import os
import re
import resource
import signal
import time
from contextlib import contextmanager, suppress
from typing import Any, Dict, Iterator, List

import files
import watch
import worker
from worker import Failure

SAVED = files.RUN + "/login.json"
ENVIRONMENT = "/etc/environment"
SOURCES = """/etc/passwd /etc/group /etc/environment /etc/default/locale /etc/locale.conf
    /etc/login.defs /etc/security/pam_env.conf /etc/security/limits.conf /etc/security/group.conf
    /etc/pam.d /etc/pam.d/sshd /etc/pam.d/common-session /etc/ssh/sshd_config
    /etc/nologin /run/nologin""".split()
HOME_SOURCES = ".bashrc .zshenv .config/fish/config.fish .pam_environment .ssh/environment".split()
SOURCE_DIRECTORIES = ["/etc/security/limits.d", "/etc/ssh/sshd_config.d"]
BUSY_INIT_SECONDS = 5
LIMITS = 16  # RLIM_NLIMITS
KEYCTL_JOIN_SESSION_KEYRING, KEYCTL_LINK, SESSION_KEYRING, USER_KEYRING = 1, 8, -3, -4
PLAIN_ASSIGNMENT = re.compile(r"""(\w+)=(["'])([^#\\"']*)\2""")

privileged = True  # false if the guest has no working sudo, so guestd is itself part of a login


def stamp() -> List[str]:
    """Identifies the present version of the files that decide about a login."""
    paths = list(SOURCES)
    for directory in SOURCE_DIRECTORIES:
        with suppress(OSError):
            paths += [directory + "/" + name for name in sorted(os.listdir(directory))]
    versions = []
    for path in paths:
        with suppress(OSError):
            info = os.stat(path)
            versions.append("%d %d %d" % (info.st_ino, info.st_size, info.st_ctime_ns))
    return versions


def learn(pid: int, stamp: List[str]) -> None:
    """Copies the login whose shell has this pid. The stamp must be from before the login."""
    if not privileged:
        return
    process = "/proc/%d/" % pid
    rows = [line.split() for line in files.read(process + "status").splitlines()]
    status = {row[0]: row[1:] for row in rows if row}
    words = files.read(process + "environ").split("\0")
    login = {
        "stamp": stamp,
        "variables": dict(word.split("=", 1) for word in words if "=" in word),
        "uid": int(status["Uid:"][0]),
        "gid": int(status["Gid:"][0]),
        "groups": [int(group) for group in status["Groups:"]],
        "umask": int(status.get("Umask:", ["022"])[0], 8),
        "limits": [resource.prlimit(pid, limit) for limit in range(LIMITS)],
        "priority": os.getpriority(os.PRIO_PROCESS, pid),
        "oom": files.read(process + "oom_score_adj"),
    }
    os.makedirs(files.RUN, 0o700, exist_ok=True)
    files.replace(SAVED, json.dumps(login), 0o600)


@contextmanager
def following_values() -> Iterator[None]:
    """Keeps the copy of the login current while values in /etc/environment change.

    Every guest with a proxy has its own name in no_proxy, and would otherwise need a login after
    resuming from a snapshot. Any other change makes the copy stale.
    """
    login = json.loads(files.read(SAVED) or "{}") if privileged else {}
    before, old = stamp(), files.read(ENVIRONMENT).splitlines()
    yield
    after, new = stamp(), files.read(ENVIRONMENT).splitlines()
    if login.get("stamp") != before or len(before) != len(after) or sum(a != b for a, b in zip(before, after)) != 1:
        return
    removed, added = (
        [PLAIN_ASSIGNMENT.fullmatch(line) for line in ours if line not in theirs]
        for ours, theirs in ((old, new), (new, old))
    )
    was, now = ({m.group(1): m.group(3) for m in matches if m} for matches in (removed, added))
    variables = login["variables"]
    if was and all(removed + added) and was.keys() == now.keys() and was.items() <= variables.items():
        files.replace(SAVED, json.dumps(dict(login, stamp=after, variables=dict(variables, **now))))


def join_keyring() -> None:
    """Starts a session keyring as pam_keyinit does. The one of guestd's own login is revoked."""
    keyctl = 250 if os.uname().machine == "x86_64" else 219
    with suppress(OSError):
        watch.syscall(keyctl, KEYCTL_JOIN_SESSION_KEYRING, 0)
        watch.syscall(keyctl, KEYCTL_LINK, USER_KEYRING, SESSION_KEYRING)


def enter() -> Dict[str, str]:
    """Gives this process the credentials of the user's login, and returns its variables."""
    if not privileged:
        return dict(os.environ)
    login: Dict[str, Any] = json.loads(files.read(SAVED) or "{}")
    if login.get("stamp") != stamp():
        raise Failure("the settings of logins have changed", "stale")
    for fd in 0, 1, 2:  # otherwise the user could not open /dev/stdout
        os.fchown(fd, login["uid"], login["gid"])
    files.overwrite("/proc/self/oom_score_adj", login["oom"])
    for limit, values in enumerate(login["limits"]):
        resource.setrlimit(limit, values)
    os.setpriority(os.PRIO_PROCESS, 0, login["priority"])
    os.umask(login["umask"])
    os.setgroups(login["groups"])
    os.setgid(login["gid"])
    os.setuid(login["uid"])
    join_keyring()
    return dict(login["variables"])


def await_idle_init() -> None:
    """`reboot` returns before systemd has ended guestd. Until it has, systemd does not sleep."""
    deadline = time.monotonic() + BUSY_INIT_SECONDS
    while ") S " not in files.read("/proc/1/stat") and time.monotonic() < deadline:
        time.sleep(0.01)


def execute(line: str, patient: bool = False) -> None:
    """Replaces this process with the user's shell, which runs a line that is given in base64."""
    if not privileged:
        raise Failure("guestd cannot follow changes of the login without root", "unprivileged")
    if patient:
        await_idle_init()
    variables = enter()
    worker.request_input()
    worker.read_exactly(1)  # guestos.startByte
    with suppress(OSError):
        os.chdir(variables["HOME"])
    for ignored in signal.SIGPIPE, signal.SIGXFSZ:  # by Python
        signal.signal(ignored, signal.SIG_DFL)
    shell = variables["SHELL"]
    os.execve(shell, [os.path.basename(shell), "-c", os.fsdecode(binascii.a2b_base64(line))], variables)
