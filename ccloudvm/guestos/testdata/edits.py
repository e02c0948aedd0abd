"""Checks guestd's edits of fstab and of its copy of a login, on files in a directory."""
import json
import os
import sys
from typing import Any, List

import files
import fstab
import login
import mounts

os.chdir(sys.argv[1])
fstab.FSTAB, fstab.MOUNTS, login.SAVED, login.ENVIRONMENT = "fstab", "mounts", "login", "environment"
login.SOURCES, login.SOURCE_DIRECTORIES = ["environment"], []
stubbed: Any = mounts
ran: List[str] = []
stubbed.run = lambda *argv: ran.append(" ".join(argv))
stubbed.system_mount = lambda source, path, kind, flags, data: ran.append("%s %d %s" % (kind, flags, data))
stubbed.has_9p = lambda: True

THEIRS = "# a comment\n\n/dev/vda\t/  ext4 rw 0 1\n"
OURS = ["old,nofail", "new,nofail", "defaults,nofail,ro"]
path = os.getcwd() + "/a b\\c"
listed = path.replace("\\", "\\134").replace(" ", "\\040")


def mount(kind: str, options: str) -> str:
    """Mounts the share, and returns its lines in fstab. A full disk would truncate a file that is
    rewritten in place."""
    ran.clear()
    before, inode = files.read("fstab"), os.stat("fstab").st_ino
    assert mounts.mount([["src", path, kind, options]], OURS) == []
    text = files.read("fstab")
    assert text.startswith(THEIRS) and (text == before) == (os.stat("fstab").st_ino == inode), text
    return text[len(THEIRS):]


files.overwrite("fstab", THEIRS + "src %s 9p old,nofail 0 0\n" % listed)
assert mount("9p", "new,nofail") == "src %s 9p new,nofail 0 0\n" % listed
assert ran == ["umount -R " + path, "9p 0 new"] and os.path.isdir(path), ran
assert mount("virtiofs", "defaults,nofail,ro") == "src %s virtiofs defaults,nofail,ro 0 0\n" % listed
assert ran[1] == "virtiofs 1 ", ran
mounts.unmount([path], forget=True)
assert files.read("fstab") == THEIRS

files.overwrite("fstab", THEIRS + "src %s 9p cache=loose 0 0\n" % listed)  # by a workload
assert "loose" in mount("9p", "new,nofail") and ran == ["mount " + path], ran
files.overwrite("mounts", "src %s 9p rw 0 0\n" % listed)
assert mount("9p", "new,nofail") and not ran, ran

for text, expected in [
    ('B=1\nA="new"\n', "new"),
    ('A="new#"\nB=1\n', None),  # pam_env cuts a comment off
    ('A="new"\nB=2\n', None),
    ('A="new"\nB=1\nC="3"\n', None),
    ("B=1\n", None),
]:
    files.overwrite("environment", 'A="old"\nB=1\n')
    files.overwrite("login", json.dumps({"stamp": login.stamp(), "variables": {"A": "old"}}))
    with login.following_values():
        files.replace("environment", text)
    copy = json.loads(files.read("login"))
    assert (copy["variables"]["A"] if copy["stamp"] == login.stamp() else None) == expected, text
