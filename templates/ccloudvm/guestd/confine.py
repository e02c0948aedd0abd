"""Confines a migration to the databases that are the guest's own.

The command gets a network namespace that has only the ports of the project's services, and a mount
namespace in which the project's existing SQLite files are read-only.
"""
import fcntl
import os
import re
import select
import signal
import socket
import struct
from contextlib import suppress
from typing import Dict, Iterator, List

import files
import mounts
import watch

CLONE_NEWNS, CLONE_NEWUSER, CLONE_NEWNET = 0x20000, 0x10000000, 0x40000000
SYS_MOUNT_SETATTR, MOUNT_ATTR_RDONLY = 442, 1
SIOCSIFFLAGS, IFF_UP = 0x8914, 1
PR_SET_PDEATHSIG = 1
SERVICES = {
    5432: "/run/postgresql/.s.PGSQL.5432",
    3306: "/run/mysqld/mysqld.sock",
    6379: "/run/redis/redis-server.sock",
}
SKIPPED = {".git", ".venv", "node_modules", "target", "vendor"}
MAYBE_SQLITE = re.compile(r"[^.]*|.*\.(\w*sqlite\w*|\w*db\d?|data?)", re.IGNORECASE)
# Rails rewrites these after a migration.
DUMPS = ["db/schema.rb", "db/structure.sql"]
MISSING = re.compile(r"""(role|database) "(\w[\w-]*)" does not exist|Unknown database '(\w[\w-]*)'""")


def project_files() -> Iterator[str]:
    for directory, below, names in os.walk(os.getcwd()):
        below[:] = [name for name in below if name not in SKIPPED]
        yield from (directory + "/" + name for name in names)


def is_sqlite(path: str) -> bool:
    with suppress(OSError):
        if MAYBE_SQLITE.fullmatch(os.path.basename(path)) and os.path.isfile(path):
            with open(path, "rb") as file:
                return file.read(16) == b"SQLite format 3\0"
    return False


def protect_files(scratch: str) -> None:
    for number, path in enumerate(project_files()):
        if is_sqlite(path):
            mounts.system_mount(path, path, "", mounts.MS_BIND)
            attributes = struct.pack("4Q", MOUNT_ATTR_RDONLY, 0, 0, 0)
            watch.syscall(SYS_MOUNT_SETATTR, watch.AT_FDCWD, os.fsencode(path), 0, attributes, len(attributes))
        elif path.endswith(tuple("/" + name for name in DUMPS)):
            copy = "%s.%d" % (scratch, number)
            files.overwrite(copy, files.read(path))
            mounts.system_mount(copy, path, "", mounts.MS_BIND)
            os.remove(copy)


def relay(client: socket.socket, path: str) -> None:
    with suppress(OSError):
        server = socket.socket(socket.AF_UNIX)
        server.connect(path)
        while True:
            for source in select.select([client, server], [], [])[0]:
                data = source.recv(1 << 16)
                if not data:
                    return
                (client if source is server else server).sendall(data)


def serve_ports() -> None:
    """Starts a process that relays the services' ports to their sockets until its parent exits."""
    fcntl.ioctl(socket.socket(), SIOCSIFFLAGS, struct.pack("16sH22x", b"lo", IFF_UP))
    listeners: Dict[socket.socket, str] = {}
    for port, path in SERVICES.items():
        if os.path.exists(path):
            listener = socket.socket()
            listener.bind(("127.0.0.1", port))
            listener.listen(64)
            listeners[listener] = path
    if not listeners or os.fork():
        return
    try:
        watch.libc.prctl(PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0)
        signal.signal(signal.SIGCHLD, signal.SIG_IGN)
        for fd in {int(name) for name in os.listdir("/proc/self/fd")} - {s.fileno() for s in listeners}:
            with suppress(OSError):  # Popen waits for the end of one of these pipes
                os.close(fd)
        while True:
            for listener in select.select(list(listeners), [], [])[0]:
                with listener.accept()[0] as client:
                    if os.fork() == 0:
                        return relay(client, listeners[listener])
    finally:
        os._exit(0)


def enter(scratch: str) -> None:
    """Confines this process, or ends it. It creates files whose paths begin with scratch."""
    uid, gid = os.getuid(), os.getgid()
    try:
        watch.checked(watch.libc.unshare(CLONE_NEWUSER | CLONE_NEWNS | CLONE_NEWNET))
        for name, text in ("setgroups", "deny"), ("uid_map", "%d %d 1" % (uid, uid)), ("gid_map", "%d %d 1" % (gid, gid)):
            with open("/proc/self/" + name, "w") as file:
                file.write(text)
        protect_files(scratch)
        serve_ports()
    except Exception as error:
        files.write_all(2, "ccloudvm: cannot confine the migration, so it does not run: %s\n" % error)
        os._exit(126)


def remedies(output: str) -> List[str]:
    """Returns commands that create the roles and databases that a failed migration has asked for."""
    postgres = " -h /run/postgresql -p 5432 -U postgres "
    commands = set()
    for kind, name, mysql in MISSING.findall(output):
        if mysql:
            commands.add("mariadb-admin create " + mysql)
        else:
            commands.add(("createuser --superuser" if kind == "role" else "createdb") + postgres + name)
    return sorted(commands)
