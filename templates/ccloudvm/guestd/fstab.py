"""Reads /proc/mounts, and edits /etc/fstab without changing the lines of others."""
import re
from typing import Callable, List, NamedTuple

import files

FSTAB, MOUNTS = "/etc/fstab", "/proc/mounts"
ESCAPED, SPECIAL = re.compile(r"\\([0-7]{3})"), re.compile(r"[ \t\n\\]")


class Entry(NamedTuple):
    source: str
    path: str
    kind: str
    options: str


def parse(line: str) -> Entry:
    """Returns empty fields for a comment."""
    words = [] if line.lstrip().startswith("#") else re.findall(r"[^ \t]+", line)
    words = [ESCAPED.sub(lambda match: chr(int(match.group(1), 8)), word) for word in words]
    return Entry(*(words + [""] * 4)[:4])


def entries(path: str) -> List[Entry]:
    return [parse(line) for line in files.read(path).split("\n")]


def edit(drop: Callable[[Entry], bool], add: List[Entry]) -> None:
    old = files.read(FSTAB)
    lines = [line for line in old.rstrip("\n").split("\n") if old and not drop(parse(line))]
    for entry in add:
        words = [SPECIAL.sub(lambda match: "\\%03o" % ord(match.group()), word) for word in entry]
        lines.append(" ".join(words) + " 0 0")
    new = "".join(line + "\n" for line in lines)
    if new != old:
        files.replace(FSTAB, new)
