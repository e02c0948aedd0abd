"""Checks the agent on a local directory, where a write by this script counts as the guest's."""
import os
import sys
from typing import Any, List

import watch as module

watch: Any = module
watch.LOCKS = sys.argv[2]
os.chdir(sys.argv[1])
for name in "file", "outside":
    with open(name, "w") as file:
        file.write("content")
os.symlink("outside", "link")
os.symlink(".", "dirlink")
agent = watch.Agent()
mount = watch.Mount(b"0:0", b".", agent.ring)
mount.apply(b"d", b"-", 0, b".")
observer = watch.checked(watch.libc.inotify_init1(os.O_NONBLOCK))
mask = watch.IN_MODIFY | watch.IN_ATTRIB | watch.IN_CLOSE_WRITE | watch.IN_ENTRY
watch.checked(watch.libc.inotify_add_watch(observer, b".", mask))
names: List[bytes] = []  # of the last events


def events() -> List[int]:
    try:
        data = os.read(observer, 4096)
    except BlockingIOError:
        return []
    masks = []
    names.clear()
    while data:
        _, mask, _, size = watch.struct.unpack_from("iIII", data)
        masks.append(mask)
        names.append(data[16:16 + size].rstrip(b"\0"))
        data = data[16 + size:]
    return masks


def expect(why: str, verb: bytes, path: bytes, want: List[int]) -> None:
    events()
    mount.apply(verb[:1], verb[1:], 0, path)
    mount.end_batch(False)
    got = events()
    assert got == want, f"{why}: events {got}, want {want}"


written = [watch.IN_MODIFY] * bool(agent.ring) + [watch.IN_CLOSE_WRITE]
before = os.stat("file")
expect("the host's write", b"fw", b"./file", written)
expect("its own events are no echo", b"fw", b"./file", written)
after = os.stat("file")
assert (after, after.st_mtime_ns, after.st_ctime_ns) == (before, before.st_mtime_ns, before.st_ctime_ns)

with open("file", "a") as file:
    file.write("more")
expect("the guest's write", b"fw", b"./file", [])
expect("the host's write after it", b"fw", b"./file", written)
with open("file", "a") as file:
    print("more", file=file, flush=True)
    expect("the guest is writing", b"fw", b"./file", [])
    expect("the guest is still writing", b"fw", b"./file", [])
expect("the host's write after the guest's close", b"fw", b"./file", written)

expect("a file that is gone again", b"fw", b"./missing", [])
expect("a file that became a link", b"-w", b"./link", [])
expect("a directory that became a link", b"d-", b"./dirlink", [])
expect("a file below it", b"-w", b"./dirlink/outside", [])
attrib, modify = watch.IN_ATTRIB | watch.IN_ISDIR, watch.IN_MODIFY | watch.IN_ISDIR
modified = os.stat(".").st_mtime_ns
expect("the deletion of a temporary file", b"-x", b"./deleted", [attrib, modify])
assert os.stat(".").st_mtime_ns >= modified
os.utime(".", (1, 1))
expect("a deletion by rsync", b"-x", b"./deleted", [attrib])
assert os.stat(".").st_mtime == 1
os.mkdir("made")
expect("the guest's directory", b"da", b"./made", [])

# From here on, the script's writes count as the host's.
for name in "far", "pkg":
    os.mkdir(name)
for name in "far/far.py", "script.py", "gone.py", "app.py", "gone.txt", "pkg/new.py":
    open(name, "w").close()
os.chmod("script.py", 0o755)
mount.apply(b"d", b"-", 0, b"./far")
for path in b"./far/far.py", b"./script.py", b"./gone.py", b"./app.py", b"./gone.txt":
    mount.apply(b"f", b"-", 0, path)
mount.own.clear()
expect("a deleted source file", b"-x", b"./gone.py", [attrib, modify] + written)
assert names[-1] == b"app.py", names
expect("a deleted file like no other", b"-x", b"./gone.txt", [attrib, modify])
expect("the host's directory", b"da", b"./pkg", [attrib, modify])
expect("a file in it", b"rw", b"./pkg/new.py", written)
assert names[-1] == b"app.py", names
expect("an edit of that file", b"fw", b"./pkg/new.py", [])
