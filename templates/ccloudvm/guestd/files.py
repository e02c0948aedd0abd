"""Reads and writes small files. Text has the file system's encoding, so any bytes are preserved."""
import os
from contextlib import suppress

RUN = "/run/ccloudvm"  # guestd's own files


def read(path: str) -> str:
    """Returns a file's text, or "" if the file or its process does not exist."""
    try:
        with open(path, "rb", 0) as file:
            return os.fsdecode(file.read())
    except (FileNotFoundError, ProcessLookupError):
        return ""


def write_all(fd: int, text: str) -> None:
    data = os.fsencode(text)
    while data:
        data = data[os.write(fd, data):]


def overwrite(path: str, text: str, mode: int = 0o644) -> None:
    """Writes a file in place. The mode applies only to a new file."""
    fd = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, mode)
    try:
        write_all(fd, text)
    finally:
        os.close(fd)


def replace(path: str, text: str, mode: int = 0o644) -> None:
    """Replaces a file atomically, so that a full disk does not truncate it. It keeps its mode."""
    path = os.path.realpath(path)
    new = "%s.%d~" % (path, os.getpid())
    try:
        overwrite(new, text, mode)
        with suppress(FileNotFoundError):
            os.chmod(new, os.stat(path).st_mode & 0o7777)
        os.replace(new, path)  # ext4 writes the data before it commits such a rename
    except OSError:
        remove(new)
        raise


def remove(*paths: str) -> None:
    for path in paths:
        with suppress(FileNotFoundError):
            os.unlink(path)
