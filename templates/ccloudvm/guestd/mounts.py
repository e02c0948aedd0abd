"""Mounts the host's directories, and a project's bind mounts. fstab restores them at each boot."""
import ctypes
import errno
import fcntl
import glob
import os
import subprocess
import time
from contextlib import suppress
from typing import Any, Callable, Dict, List, Optional

import files
import fstab
import watch
from fstab import Entry
from worker import Failure

MS_RDONLY, MS_REMOUNT, MS_BIND = 1, 32, 4096
BIND_MARK = ",x-ccloudvm"
DEVICE_SECONDS = 20  # the kernel takes a moment to find a device that was just plugged in
RELEASE_SECONDS = 60

watch.libc.mount.argtypes = [ctypes.c_char_p] * 3 + [ctypes.c_ulong, ctypes.c_char_p]


def system_mount(source: str, path: str, kind: str, flags: int, data: str = "") -> None:
    if watch.libc.mount(*map(os.fsencode, (source, path, kind)), flags, data.encode()) < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()), path)


def run(*argv: str) -> None:
    done = subprocess.run(argv, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
    if done.returncode:
        raise Failure(os.fsdecode(done.stdout).strip())


def eventually(seconds: float, condition: Callable[[], bool]) -> bool:
    deadline = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > deadline:
            return False
        time.sleep(0.05)
    return True


def mounted_at(path: str) -> Optional[Entry]:
    path = os.path.realpath(path)
    return next((e for e in reversed(fstab.entries(fstab.MOUNTS)) if e.path == path), None)


def make_way(path: str) -> None:
    """Creates a directory. It belongs to the owner of its parent: a share at ~/go/src/x must not
    leave ~/go to root."""
    if os.path.isdir(path):
        return
    parent = os.path.dirname(path)
    make_way(parent)
    os.mkdir(path)
    info = os.stat(parent)
    with suppress(OSError):  # fails inside most shares
        os.chown(path, info.st_uid, info.st_gid)


def has_9p() -> bool:
    if "9p" in files.read("/proc/filesystems").split():
        return True
    with suppress(OSError):
        return subprocess.call(["modprobe", "-q", "9p"]) == 0
    return False


def attach(share: Entry, listed: Entry) -> None:
    """Mounts a share. If the workload has written its line in fstab, that line's options apply."""
    options = share.options.split(",")
    data = ",".join(option for option in options if option not in ("defaults", "nofail", "ro"))
    deadline = time.monotonic() + DEVICE_SECONDS
    while True:
        try:
            if listed != share:
                return run("mount", share.path)
            return system_mount(*share[:3], MS_RDONLY if "ro" in options else 0, data)
        except (OSError, Failure):
            if mounted_at(share.path):  # by systemd, during a boot
                return
            if time.monotonic() > deadline:
                raise
        time.sleep(0.1)


def mount(shares: List[List[str]], our_options: List[str]) -> List[str]:
    """Mounts the shares that are not mounted yet. Returns the tags of new shares that the kernel
    cannot mount. our_options identify the lines that any release of ccloudvm wrote."""
    unsupported = []
    for share in [Entry(*fields) for fields in shares]:
        def outdated(entry: Entry) -> bool:
            ours = entry.kind in ("9p", "virtiofs") and entry.options in our_options
            return ours and entry != share and (entry.source == share.source or entry.path == share.path)

        table = fstab.entries(fstab.FSTAB)
        for entry in filter(outdated, table):
            with suppress(Failure):  # a busy one changes at the next boot
                run("umount", "-R", entry.path)
        listed = next((e for e in table if e[:2] == share[:2] and not outdated(e)), None)
        present = mounted_at(share.path)
        done = present is not None and present.source == share.source
        if share.kind == "9p" and not done and not has_9p():
            if listed:  # a copy must not silently replace a mount that has worked
                raise Failure("its kernel no longer has 9p: boot one that does, or unmount " + share.path)
            unsupported.append(share.source)
            continue
        fstab.edit(outdated, [] if listed else [share])
        if not done:
            make_way(share.path)
            attach(share, listed or share)
    return unsupported


def release(path: str) -> None:
    """Unmounts a share. QEMU counts it as mounted until watch.py has released it too."""
    if not mounted_at(path):
        return
    devices = {point: device for device, point, _ in watch.mount_table().values()}
    device = devices.get(os.fsencode(os.path.realpath(path)), b"none").decode()
    run("umount", path)

    def unwatched() -> bool:
        try:
            with open(watch.LOCKS + "/" + device) as lock:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError as error:
            return error.errno == errno.ENOENT
        return True

    if not eventually(RELEASE_SECONDS, unwatched):
        raise Failure("the file event agent still holds " + path)
    # QEMU does not know whether virtiofs is still mounted elsewhere, and would unplug it.
    if not eventually(1, lambda: not os.path.exists("/sys/class/bdi/" + device)):
        raise Failure("a container or a bind mount still uses " + path)


def unmount(paths: List[str], forget: bool) -> None:
    """Unmounts shares. Unless they are forgotten, the next boot mounts them again."""
    for path in paths:
        release(path)
    if forget:
        fstab.edit(lambda entry: entry.path in paths and entry.kind in ("9p", "virtiofs"), [])


def make_target(path: str, uid: int, gid: int) -> None:
    """Creates the target of a bind mount, as the user if possible: it is usually on the host."""
    os.setegid(gid)
    os.seteuid(uid)
    with suppress(OSError):
        os.makedirs(path)
    os.seteuid(0)
    os.setegid(0)
    os.makedirs(path, exist_ok=True)


def set_binds(user: str, binds: List[Dict[str, Any]]) -> None:
    """Replaces the project's bind mounts. It deletes no data."""
    def ours(entry: Entry) -> bool:
        return entry.options.endswith(BIND_MARK)

    wanted = [
        Entry(b["from"], b["to"], "none", "bind,nofail," + ("ro" if b.get("read_only") else "rw") + BIND_MARK)
        for b in binds
    ]
    had = [entry for entry in fstab.entries(fstab.FSTAB) if ours(entry)]
    for entry in reversed(had):
        if entry not in wanted and mounted_at(entry.path):
            run("umount", entry.path)
    if had != wanted:
        fstab.edit(ours, wanted)
    accounts = (line.split(":") for line in files.read("/etc/passwd").splitlines())
    uid, gid = next((int(row[2]), int(row[3])) for row in accounts if row[0] == user)
    for entry in wanted:
        if os.path.isdir(entry.path) and mounted_at(entry.path):
            continue
        if not os.path.isdir(entry.source):
            os.makedirs(entry.source)
            os.chown(entry.source, uid, gid)
            if any(b.get("copied") and b["to"] == entry.path for b in binds) and os.path.isdir(entry.path):
                run("cp", "-a", entry.path + "/.", entry.source)
        make_target(entry.path, uid, gid)
        system_mount(entry.source, entry.path, "", MS_BIND)
        if "ro" in entry.options.split(","):
            system_mount("", entry.path, "", MS_REMOUNT | MS_BIND | MS_RDONLY)


def bound(binds: List[Dict[str, Any]]) -> bool:
    """Reports whether all of these bind mounts are in place."""
    with suppress(OSError):
        return all(os.path.samefile(bind["from"], bind["to"]) for bind in binds)
    return False


def busy(paths: List[str]) -> List[str]:
    """Names the processes whose working directory, program or open files are in the paths."""
    def inside(link: str) -> bool:
        with suppress(OSError):
            return (os.readlink(link) + "/").startswith(tuple(path + "/" for path in paths))
        return False

    found = []
    for process in glob.glob("/proc/[0-9]*"):
        name = files.read(process + "/comm").strip()
        links = [process + "/cwd", process + "/exe"] + glob.glob(process + "/fd/*")
        if name != files.read("/proc/self/comm").strip() and any(map(inside, links)):
            found.append("%s (pid %s)" % (name, os.path.basename(process)))
    return found
