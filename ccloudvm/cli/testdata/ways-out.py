"""ways-out.py: tries to leave a sandbox for the servers of TestDevelopmentVMSandboxPrograms.

Prints each attempt that is not refused at once.
"""
import socket
from collections.abc import Callable

LISTED, UNLISTED = "203.0.113.7", "203.0.113.8"
PING = b"\x08\x00\xf7\xff\x00\x00\x00\x00"
QUERY = b"\0\1\1\0\0\1\0\0\0\0\0\0\6secret\4test\0\0\1\0\1"
NXDOMAIN = 3


def exchange(kind: int, protocol: int, host: str, port: int, message: bytes) -> bytes:
    with socket.socket(socket.AF_INET, kind, protocol) as s:
        s.settimeout(30)
        s.connect((host, port))
        s.send(message)
        return s.recv(512)


def refused(what: str, attempt: Callable[[], object]) -> None:
    try:
        print(what, "answered", attempt())
    except TimeoutError:
        print(what, "hangs")
    except OSError:
        pass


for host, port in ("secret.test", 80), ("db.test", 8000), (LISTED, 5432), (UNLISTED, 8000), ("10.0.2.2", 8000), ("10.0.2.100", 8000):
    refused(f"TCP {host}:{port}", lambda: exchange(socket.SOCK_STREAM, 0, host, port, b"GET / HTTP/1.0\r\n\r\n"))
for host in "db.test", LISTED, UNLISTED, "10.0.2.2":
    refused(f"UDP {host}", lambda: exchange(socket.SOCK_DGRAM, 0, host, 5432, b"data"))
    refused(f"ICMP {host}", lambda: exchange(socket.SOCK_RAW, socket.IPPROTO_ICMP, host, 0, PING))
for host in "10.0.2.3", "10.0.2.2", UNLISTED:
    if exchange(socket.SOCK_DGRAM, 0, host, 53, QUERY)[3] & 15 != NXDOMAIN:
        print("DNS", host, "answered")
refused("DNS over TCP", lambda: exchange(socket.SOCK_STREAM, 0, UNLISTED, 53, QUERY))
refused("IPv6", lambda: socket.create_connection(("fec0::2", 8000), 30))
