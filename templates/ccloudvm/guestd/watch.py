"""Raises inotify events in the guest for changes that the host made in mounted directories.

Runs as root. Package ccloudvm/watch describes the protocol, and ADR 27 the design. Nothing here may
change a file's content, size, mode or modification time. Only the modification time of a directory
that has just changed is moved forward.
"""
import _thread
import ctypes
import fcntl
import glob
import mmap
import os
import re
import resource
import select
import stat
import struct
import time
from contextlib import suppress
from typing import Dict, List, Optional, Set, Tuple

import worker

SYS_IO_URING_SETUP, SYS_IO_URING_ENTER, SYS_OPEN_TREE = 425, 426, 428
SYS_FSCONFIG, SYS_FSPICK, FSCONFIG_CMD_RECONFIGURE = 431, 433, 7
AT_FDCWD, AT_SYMLINK_NOFOLLOW, OPEN_TREE_CLONE = -100, 0x100, 1
IORING_OP_WRITE, IORING_ENTER_GETEVENTS, IORING_OFF_SQES = 23, 1, 0x10000000
IN_MODIFY, IN_ATTRIB, IN_CLOSE_WRITE, IN_ISDIR = 0x2, 0x4, 0x8, 0x40000000
IN_ENTRY = 0x3C0  # IN_MOVED_FROM, IN_MOVED_TO, IN_CREATE and IN_DELETE
UTIME_NOW, UTIME_OMIT = (1 << 30) - 1, (1 << 30) - 2
RESTORED_SECONDS = 60  # a modification time that much older than the ctime was set on purpose
MAX_STAND_INS = 8  # extensions in one round, and files that are tried for each
MAX_FORMER = 256  # replaced directories whose watchers still get events
REPORTED = 1 << 32  # ours: the host has reported this change back
ECHO_SECONDS = 1.0  # how long the host may take to report a change that the guest made
NOTICE_SECONDS = 0.3  # how long a watcher may take to see that a directory is gone
LOOKUPS_PER_SECOND = 50000  # how fast a guest may fill its cache
LOCKS = "/run/ccloudvm-watch"  # mounts.py waits on these

libc = ctypes.CDLL(None, use_errno=True)


def checked(result: int) -> int:
    if result < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return result


def syscall(*args: object) -> int:
    return checked(libc.syscall(*(ctypes.c_long(a) if isinstance(a, int) else a for a in args)))


class Ring:
    """An io_uring with one entry. Unlike write(2), it raises IN_MODIFY for a write of no bytes."""

    def __init__(self) -> None:
        params = ctypes.create_string_buffer(120)  # struct io_uring_params
        self.fd = syscall(SYS_IO_URING_SETUP, 1, params)
        self.sq_tail, = struct.unpack_from("I", params, 44)
        self.cq_head, = struct.unpack_from("I", params, 80)
        self.rings = mmap.mmap(self.fd, mmap.PAGESIZE)
        self.entry = mmap.mmap(self.fd, 64, offset=IORING_OFF_SQES)
        self.count = 0

    def write_nothing(self, fd: int) -> None:
        self.count = (self.count + 1) % 2**32
        struct.pack_into("BBHi", self.entry, 0, IORING_OP_WRITE, 0, 0, fd)  # the length stays 0
        struct.pack_into("I", self.rings, self.sq_tail, self.count)
        syscall(SYS_IO_URING_ENTER, self.fd, 1, 1, IORING_ENTER_GETEVENTS, 0, 0)
        struct.pack_into("I", self.rings, self.cq_head, self.count)


class Mount:
    """One 9p or virtiofs mount.

    9p makes a new inode at each lookup of a path that nobody has open, so an inotify watch on it
    never fires. A pin is an O_PATH descriptor that keeps the inode. Pins go through a private clone
    of the mount, so they neither make it busy nor cross into mounts below it.
    """

    def __init__(self, device: bytes, path: bytes, ring: Optional[Ring], virtiofs: bool = False) -> None:
        self.device, self.ring, self.virtiofs = device, ring, virtiofs
        self.lock = os.open(LOCKS + "/" + device.decode(), os.O_RDONLY | os.O_CREAT, 0o600)
        fcntl.flock(self.lock, fcntl.LOCK_SH)
        self.root = syscall(SYS_OPEN_TREE, AT_FDCWD, path, OPEN_TREE_CLONE)
        self.inotify = checked(libc.inotify_init1(os.O_NONBLOCK))
        self.pins: Dict[bytes, int] = {}
        self.watch_of: Dict[bytes, int] = {}
        self.path_of: Dict[int, bytes] = {}
        self.own: Dict[bytes, Tuple[float, int]] = {}  # the guest's changes: time and last event
        self.opened: Set[bytes] = set()  # pinned files that the guest has had open for writing
        self.backlog = False  # the host has more batches ready
        self.changed: Dict[bytes, int] = {}  # directories whose entries changed, and their owners
        self.round = 0  # counts the times that the host had no more batches
        self.born: Dict[bytes, int] = {}  # the round in which the host created a directory
        self.missed: Dict[bytes, Tuple[bytes, int]] = {}  # by extension: the arguments of stand_in
        self.retired: List[int] = []  # pins to close at the end of the batch
        self.former: List[Tuple[bytes, int]] = []  # pins of directories that the host replaced
        self.active: Set[bytes] = set()  # directories in which this batch has changes
        self.leaving: Dict[bytes, Tuple[int, int]] = {}  # pins of deleted directories, and rounds

    def close(self) -> None:
        self.retired += [fd for fd, _ in self.leaving.values()]
        for fd in [self.inotify, *self.pins.values(), *self.retired, *(fd for _, fd in self.former), self.root, self.lock]:
            os.close(fd)

    def read_events(self, ignored: Optional[bytes] = None) -> None:
        """Notes what programs in the guest have changed. The host will report it back."""
        now = time.monotonic()
        for _ in range(16):  # enough for a full queue, and a busy writer cannot keep us here
            try:
                events, at = os.read(self.inotify, 1 << 16), 0
            except BlockingIOError:
                return
            while at < len(events):
                watch, mask, _, size = struct.unpack_from("iIII", events, at)
                name = events[at + 16:at + 16 + size].rstrip(b"\0")
                at += 16 + size
                if not name or watch not in self.path_of:
                    continue
                path = self.path_of[watch] + b"/" + name
                if path != ignored:
                    self.note(path, now, mask)

    def note(self, path: bytes, now: float, mask: int) -> None:
        if mask & IN_CLOSE_WRITE:
            if path in self.pins:
                self.opened.add(path)
            if self.own.pop(path, (0, REPORTED))[1] & REPORTED:
                return
        self.own[path] = now, mask

    def expire(self) -> None:
        if not self.backlog:
            oldest = time.monotonic() - ECHO_SECONDS
            self.own = {path: seen for path, seen in self.own.items() if seen[0] > oldest}

    def is_echo(self, path: bytes) -> bool:
        """Reports whether a change by the guest explains the host's report about a path."""
        when, mask = self.own.pop(path, (0, 0))
        if mask & (IN_MODIFY | IN_ISDIR):  # more is due: the file is open, or the directory fills
            self.own[path] = when, mask | REPORTED
        while not mask and path:
            path = os.path.dirname(path)
            _, above = self.own.get(path, (0, 0))
            if above & IN_ENTRY:
                mask = above
        return mask != 0

    def apply(self, pin: bytes, event: bytes, owner: int, path: bytes) -> None:
        self.read_events()
        echo = event != b"-" and self.is_echo(path)
        keep = pin != b"-"
        if event != b"-" and not echo:
            self.note_entry(pin, event, owner, path)
        if self.virtiofs and (event != b"-" or path in self.watch_of):
            with suppress(OSError):
                self.refresh(path, echo)
        if path in self.leaving:
            (self.retired.append if pin == b"d" else os.close)(self.leaving.pop(path)[0])
        if event == b"x" and not (echo or self.virtiofs) and path in self.watch_of:
            self.leaving[path] = os.dup(self.pins[path]), self.round
        elif pin != b"d" and event in (b"w", b"a"):  # a pin below it would keep it a directory
            for below in [p for p in self.leaving if p.startswith(path + b"/")]:
                os.close(self.leaving.pop(below)[0])
        try:
            if keep:
                self.pin(path, pin == b"d")
            if event in (b"w", b"a") and not echo:
                self.notify(event, owner, path)
            # Until Linux 6.4, the inode would go on writing its mapped pages to the replaced file.
            if pin == b"r" and path in self.opened and not echo:
                self.opened.remove(path)
                self.unpin(path)
                self.pin(path, False)
        except OSError:  # it has changed again, and a pin would keep the old state
            keep = pin == b"d" and path in self.pins
        if not keep:
            self.opened.discard(path)
            self.born.pop(path, None)
            self.unpin(path, later=echo)

    def refresh(self, path: bytes, echo: bool) -> None:
        """Makes virtiofs look a name up again. A watcher would read the old file for a second."""
        parent, name = self.locate(path)
        with suppress(OSError):  # this lookup bypasses the cache, and a directory is never linked
            os.link(b".", name, src_dir_fd=parent, dst_dir_fd=parent)
        self.active.add(os.path.dirname(path))
        if echo or path not in self.pins:
            return
        old = self.pins[path]
        with suppress(FileNotFoundError):
            if os.path.samestat(os.fstat(old), os.lstat(name, dir_fd=parent)):
                return
        if path in self.watch_of:
            self.former.append((path, os.dup(old)))
            if len(self.former) > MAX_FORMER:
                os.close(self.former.pop(0)[1])
            return
        try:  # watches on the file itself stay with the inode that was replaced or deleted
            self.write_nothing(AT_FDCWD, b"/proc/self/fd/%d" % old, flags=0)
        finally:
            self.read_events(ignored=path)

    def note_entry(self, pin: bytes, event: bytes, owner: int, path: bytes) -> None:
        """Notes a new or deleted entry, for which no watcher can get an event of its own."""
        parent, extension = os.path.dirname(path), os.path.splitext(path)[1]
        born = self.born.get(parent, 0)
        if event == b"x":
            self.changed[parent] = owner
            if path in self.pins and path not in self.watch_of:
                self.missed[extension] = path, born
        elif path in self.pins:
            return
        elif pin == b"d":
            self.changed.setdefault(parent, -1)
            self.born[path] = self.round + 1
        elif pin != b"-" and born:  # older watchers do not know its directory
            self.missed.setdefault(extension, (path, born - 1))

    def locate(self, path: bytes) -> Tuple[int, bytes]:
        """Returns the pinned parent and the name. No path is resolved through a symbolic link."""
        parent, name = os.path.split(path)
        if not parent:
            return self.root, b"."
        if parent not in self.pins:
            raise FileNotFoundError(parent)
        return self.pins[parent], name

    def pin(self, path: bytes, directory: bool) -> None:
        parent, name = self.locate(path)
        flags = os.O_PATH | os.O_NOFOLLOW | (os.O_DIRECTORY if directory else 0)
        fd = os.open(name, flags, dir_fd=parent)
        self.unpin(path)
        self.pins[path] = fd
        if directory:
            mask = IN_MODIFY | IN_ATTRIB | IN_CLOSE_WRITE | IN_ENTRY
            watch = checked(libc.inotify_add_watch(self.inotify, b"/proc/self/fd/%d" % fd, mask))
            self.watch_of[path], self.path_of[watch] = watch, path

    def unpin(self, path: bytes, later: bool = False) -> None:
        """Releases a pin; later keeps what the guest has renamed until its new name is pinned."""
        watch = self.watch_of.pop(path, None)
        if watch is not None and self.path_of.get(watch) == path:
            del self.path_of[watch]
            libc.inotify_rm_watch(self.inotify, watch)
        if path in self.pins:
            (self.retired.append if later else os.close)(self.pins.pop(path))

    def notify(self, event: bytes, owner: int, path: bytes) -> None:
        parent, name = self.locate(path)
        if path in self.pins:
            os.fstat(self.pins[path])  # refreshes the size and mode of the pinned inode
        try:
            if event == b"w":
                self.write_nothing(parent, name)
            elif owner >= 0:
                os.chown(name, owner, -1, dir_fd=parent, follow_symlinks=False)
        finally:
            self.read_events(ignored=path)

    def write_nothing(self, parent: int, name: bytes, flags: int = os.O_NOFOLLOW) -> None:
        """Raises IN_MODIFY and IN_CLOSE_WRITE, and drops the file's cached pages."""
        fd = os.open(name, os.O_WRONLY | os.O_NONBLOCK | flags, dir_fd=parent)
        try:
            os.posix_fadvise(fd, 0, 0, os.POSIX_FADV_DONTNEED)
            if self.ring:
                self.ring.write_nothing(fd)
        finally:
            os.close(fd)

    def modify_directory(self, path: bytes) -> None:
        """Raises IN_MODIFY by updating the modification time, unless tar or rsync has restored it.

        Writing the present value back could undo a change that the host makes in between.
        """
        parent, name = self.locate(path)
        info = os.fstat(self.pins[path])
        if info.st_ctime - info.st_mtime > RESTORED_SECONDS:
            return
        libc.utimensat(parent, name, struct.pack("4l", 0, UTIME_OMIT, 0, UTIME_NOW), AT_SYMLINK_NOFOLLOW)
        self.read_events(ignored=path)

    def stand_in(self, missed: bytes, born: int) -> None:
        """Wakes watchers that filter by name, such as *.py, with a write event for a similar file.

        That is the nearest one with the same extension, in a directory no younger than born.
        """
        extension = os.path.splitext(missed)[1]
        similar = [path for path in self.pins if path.endswith(extension) and path not in self.own
                   and path not in self.watch_of and os.path.splitext(path)[1] == extension
                   and self.born.get(os.path.dirname(path), 0) <= born]
        similar.sort(key=lambda path: distance(path, missed))
        for path in similar[:MAX_STAND_INS]:
            with suppress(OSError):
                # A script cannot be started while it is open for writing.
                if not os.fstat(self.pins[path]).st_mode & stat.S_IXUSR:
                    self.notify(b"w", -1, path)
                    return

    def release_directories(self) -> None:
        """Keeps the 9p inode of a directory that returns before its watchers have seen it go.

        They would get no events for a new one. The wait is only for watched directories, because
        the guest cannot create a pinned directory again.
        """
        pins = [fd for fd, deleted in self.leaving.values() if deleted == self.round]
        if pins and is_watched(pins):
            time.sleep(NOTICE_SECONDS)
        for path, (fd, deleted) in list(self.leaving.items()):
            if self.round > deleted + 1 or not os.path.isdir("/proc/self/fd/%d" % fd):
                os.close(self.leaving.pop(path)[0])

    def end_batch(self, backlog: bool) -> None:
        for path, owner in self.changed.items():
            if path in self.watch_of:
                with suppress(OSError):
                    self.notify(b"a", owner, path)
                    self.modify_directory(path)
        for path, fd in self.former:  # a watcher that never saw it go still has the old inode
            if path in self.active:
                with suppress(OSError):
                    os.chown("/proc/self/fd/%d" % fd, os.fstat(fd).st_uid, -1)
                self.read_events(ignored=path)
        self.active.clear()
        self.release_directories()
        if not backlog:
            for missed, born in list(self.missed.values())[:MAX_STAND_INS]:
                self.stand_in(missed, born)
            self.missed, self.round = {}, self.round + 1
        for fd in self.retired:
            os.close(fd)
        self.changed, self.retired, self.backlog = {}, [], backlog


def is_watched(pins: List[int]) -> bool:
    """Reports whether any program has an inotify watch on one of the inodes."""
    def inodes(info: str, pattern: bytes, base: int) -> Set[int]:
        with open(info, "rb") as file:
            return {int(number, base) for number in re.findall(pattern, file.read())}

    wanted = {n for fd in pins for n in inodes("/proc/self/fdinfo/%d" % fd, rb"ino:\s(\d+)", 10)}
    for link in glob.glob("/proc/[0-9]*/fd/*"):
        with suppress(OSError):
            if os.readlink(link) == "anon_inode:inotify":
                if wanted & inodes(link.replace("/fd/", "/fdinfo/"), rb" ino:(\w+)", 16):
                    return True
    return False


def distance(a: bytes, b: bytes) -> int:
    """Counts the steps between the directories of two files."""
    ours, theirs = a.split(b"/")[:-1], b.split(b"/")[:-1]
    shared = next((i for i, (x, y) in enumerate(zip(ours, theirs)) if x != y), min(len(ours), len(theirs)))
    return len(ours) + len(theirs) - 2 * shared


def unescape(field: bytes) -> bytes:
    return re.sub(rb"\\([0-7]{3})", lambda match: bytes([int(match.group(1), 8)]), field)


def mount_table() -> Dict[bytes, Tuple[bytes, bytes, bytes]]:
    """Returns the device, mount point and type of each tag that is mounted and not covered."""
    with open("/proc/self/mountinfo", "rb") as file:
        top = {fields[4]: fields for fields in (line.split(b" ") for line in file)}
    return {unescape(fields[-2]): (fields[2], unescape(point), fields[-3])
            for point, fields in top.items() if fields[-3] in (b"9p", b"virtiofs") and fields[3] == b"/"}


def say(word: bytes, number: bytes) -> None:
    os.write(1, word + b" " + number + b"\n")


class Agent:
    """Serves the host's requests. Each mount has the number that the host gave it."""

    def __init__(self) -> None:
        self.tags: Dict[bytes, bytes] = {}
        self.mounts: Dict[bytes, Mount] = {}
        self.absent: Set[bytes] = set()
        self.ring: Optional[Ring] = None
        with suppress(OSError):
            self.ring = Ring()

    def forget(self, number: bytes) -> None:
        self.tags.pop(number, None)
        self.absent.discard(number)
        if number in self.mounts:
            self.mounts.pop(number).close()

    def follow_mounts(self) -> None:
        table = mount_table()
        for number, tag in list(self.tags.items()):
            device, path, kind = table.get(tag, (b"", b"", b""))
            if number in self.mounts:
                if self.mounts[number].device != device:
                    self.forget(number)
                    say(b"unmounted", number)
            elif device:
                self.mounts[number] = Mount(device, path, self.ring, kind == b"virtiofs")
                say(b"mounted", number)
            elif number not in self.absent:
                self.absent.add(number)
                say(b"absent", number)

    def handle(self, request: bytes) -> None:
        number, verb, value, path = request.split(b" ", 3)
        if verb == b"add":
            self.tags[number] = path
            self.follow_mounts()
        elif verb == b"remove":
            self.forget(number)
        elif number not in self.mounts:
            return
        elif verb == b"end":
            self.mounts[number].end_batch(value == b"1")
            say(b"done", number)
        else:
            self.mounts[number].apply(verb[:1], verb[1:], int(value), path)

    def run(self) -> None:
        """Returns when the host is gone, which releases all pins."""
        table, rest = os.open("/proc/self/mountinfo", os.O_RDONLY), b""
        while True:
            poll = select.poll()
            poll.register(table, select.POLLPRI)
            for fd in [0, *(mount.inotify for mount in self.mounts.values())]:
                poll.register(fd, select.POLLIN)
            ready = dict(poll.poll())
            if table in ready:
                self.follow_mounts()
            for mount in self.mounts.values():
                mount.expire()
                mount.read_events()
            if 0 not in ready:
                time.sleep(0.02)  # lets the kernel merge the events of a busy writer
                continue
            data = os.read(0, 1 << 16)
            if not data:
                return
            *requests, rest = (rest + data).split(b"\0")
            for request in requests:
                self.handle(request)


def limit_cache(max_open_files: int) -> None:
    """Evicts unused virtiofs inodes before virtiofsd, which keeps each open, runs out of descriptors."""
    threshold = max_open_files // 2
    while threshold:
        mounts = [path for _, path, kind in mount_table().values() if kind == b"virtiofs"]
        with suppress(OSError):
            if mounts and cached_inodes() > threshold:
                for path in mounts:
                    context = syscall(SYS_FSPICK, AT_FDCWD, path, 0)
                    try:  # a remount without changes shrinks the cache of this mount only
                        syscall(SYS_FSCONFIG, context, FSCONFIG_CMD_RECONFIGURE, 0, 0, 0)
                    finally:
                        os.close(context)
        time.sleep(threshold / LOOKUPS_PER_SECOND if mounts else 5)


def cached_inodes() -> int:
    with open("/sys/kernel/slab/fuse_inode/objects", "rb") as file:
        return int(file.read().split()[0])


def raise_limits() -> None:
    """Makes room for the pins, and for watches beside those of the user's programs."""
    with suppress(ValueError, OSError):
        resource.setrlimit(resource.RLIMIT_NOFILE, (1 << 19, 1 << 19))
    with suppress(OSError), open("/proc/sys/fs/inotify/max_user_watches", "r+") as file:
        if int(file.read()) < 1 << 19:
            file.seek(0)
            file.write(str(1 << 19))


def main(max_open_files: int) -> None:
    os.makedirs(LOCKS, exist_ok=True)
    raise_limits()
    worker.request_input()
    _thread.start_new_thread(limit_cache, (max_open_files,))
    Agent().run()
