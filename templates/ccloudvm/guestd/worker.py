"""The process that serves one call.

It has the call's streams as its standard streams. Its input begins with the arguments: their
length, and a JSON object. It writes the operation's result or failure to the descriptor REPLY.
"""
import gc
import json
import os
import signal
import struct
import sys
import time
from typing import Callable, Dict, List, Tuple

REPLY = 3


class Failure(Exception):
    """A failure whose text is for the user. The host acts on some codes."""

    def __init__(self, text: str, code: str = "") -> None:
        super().__init__(text)
        self.code = code


def encode(reply: Dict[str, object]) -> bytes:
    return os.fsencode(json.dumps(reply, ensure_ascii=False))


def describe(error: BaseException) -> str:
    if isinstance(error, OSError) and error.strerror:
        return ("%s: " % os.fsdecode(error.filename) if error.filename else "") + error.strerror
    return str(error) if isinstance(error, Failure) else "%s: %s" % (type(error).__name__, error)


def failure(error: BaseException) -> bytes:
    return encode({"error": describe(error), "code": getattr(error, "code", "")})


def read_exactly(count: int) -> bytes:
    """Reads without a buffer, because the rest of the input may be for another program."""
    data = b""
    while len(data) < count:
        part = os.read(0, count - len(data))
        if not part:
            os._exit(1)
        data += part
    return data


def request_input() -> None:
    """The host reads none of the call's input before this, so it can repeat a refused call."""
    os.write(REPLY, b" ")


def afterwards(seconds: float, action: Callable[[], None]) -> None:
    """Runs an action after a delay, whatever happens to the call."""
    if os.fork():
        return
    try:
        os.setsid()
        time.sleep(seconds)
        action()
    finally:
        os._exit(0)


def serve(operation: Callable[..., object]) -> None:
    length, = struct.unpack("!I", read_exactly(4))
    try:
        reply = encode({"result": operation(**json.loads(os.fsdecode(read_exactly(length))))})
    except Exception as error:
        reply = failure(error)
    sys.stdout.flush()
    while reply:
        reply = reply[os.write(REPLY, reply):]


def start(operation: Callable[..., object], others: List[int]) -> Tuple[int, List[int]]:
    """Forks a worker, which closes the other descriptors. Returns its pid and the server's ends of
    its input, output, errors and reply."""
    ours: List[int] = []
    its: List[int] = []
    try:
        for fd in range(REPLY + 1):
            read, write = os.pipe()
            ours.append(read if fd else write)
            its.append(write if fd else read)
        pid = os.fork()
    except OSError:
        for fd in ours + its:
            os.close(fd)
        raise
    if pid:
        for fd in its:
            os.close(fd)
        return pid, ours
    try:
        os.setsid()
        signal.set_wakeup_fd(-1)
        signal.signal(signal.SIGCHLD, signal.SIG_DFL)
        for fd in others + ours:
            os.close(fd)
        for target, fd in enumerate(its):
            os.dup2(fd, target, inheritable=target != REPLY)
            os.close(fd)
        gc.enable()
        serve(operation)
        os._exit(0)
    finally:
        os._exit(1)
