"""Serves guestd's protocol on the standard streams, with operations that need no privileges."""
import os
import signal

import server
import worker


def shell(script: str) -> None:
    worker.request_input()
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)
    os.execvp("sh", ["sh", "-c", script])


def refuse() -> None:
    raise worker.Failure("no\033[2J", "stale")


server.Server({"exec": shell, "job": shell, "refuse": refuse, "add": lambda a, b: a + b}, "v" * 16).serve(0, 1)
