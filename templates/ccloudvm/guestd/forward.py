"""The guest's half of ccloudvm's port forwarder: reports listening sockets and relays UDP.

It ends with its standard input. ccloudvm/forward/agent.go describes the frames.
"""
import os
import select
import socket
import struct
import sys
import time

import worker

HEADER = struct.Struct("!cIH")  # kind, flow, length of the payload
LISTENERS, SCAN, DATAGRAM = b"L", b"S", b"D"

SCAN_EVERY = 0.5  # seconds
HEARTBEAT = 15  # seconds
FLOW_IDLE = 120  # seconds
MAX_FLOWS = 512
MAX_LISTENERS = 2048

V4_MAPPED = bytes(10) + b"\xff\xff"
# TCP_LISTEN, and TCP_CLOSE, which is the state of an unconnected UDP socket
LISTENING = {socket.IPPROTO_TCP: 10, socket.IPPROTO_UDP: 7}

# linux/netlink.h, linux/sock_diag.h and linux/inet_diag.h
NETLINK_SOCK_DIAG, SOCK_DIAG_BY_FAMILY, DUMP_REQUEST, INET_DIAG_SKV6ONLY = 4, 20, 0x301, 11


def entry(protocol: int, address: bytes, port: int, v6only: bool) -> bytes:
    """Encodes a listener. One on :: that also accepts IPv4 counts as one on 0.0.0.0."""
    if address == bytes(16) and not v6only:
        address = bytes(4)
    if len(address) == 4:
        address = V4_MAPPED + address
    return struct.pack("!B16sH", protocol, address, port)


def is_v6only(attributes: bytes) -> bool:
    while attributes:
        length, kind = struct.unpack_from("=HH", attributes)
        if kind == INET_DIAG_SKV6ONLY:
            return attributes[4] != 0
        attributes = attributes[(length + 3) & ~3:]
    return False


def from_netlink(diag: socket.socket, family: int, protocol: int) -> "list[bytes]":
    """Asks sock_diag(7), whose cost does not grow with the number of connections."""
    diag.send(struct.pack("=IHH8xBB2xI48x", 72, SOCK_DIAG_BY_FAMILY, DUMP_REQUEST,
                          family, protocol, 1 << LISTENING[protocol]))
    found: "list[bytes]" = []
    while True:
        data, at = diag.recv(32768), 0
        while at < len(data):
            length, kind, status = struct.unpack_from("=IH10xi", data, at)
            if kind != SOCK_DIAG_BY_FAMILY:  # NLMSG_DONE or NLMSG_ERROR
                if status < 0:
                    raise OSError(-status, "sock_diag")
                return found
            port, address = struct.unpack_from("!H2x16s", data, at + 20)
            if family == socket.AF_INET:
                found.append(entry(protocol, address[:4], port, False))
            else:
                found.append(entry(protocol, address, port, is_v6only(data[at + 88:at + length])))
            at += length


def from_proc(family: int, protocol: int) -> "list[bytes]":
    """Serves kernels without sock_diag. /proc does not tell whether a socket is IPv6 only."""
    path = "/proc/net/" + ("tcp" if protocol == socket.IPPROTO_TCP else "udp")
    try:
        with open(path + ("6" if family == socket.AF_INET6 else "")) as table:
            rows = [line.split() for line in table][1:]
    except FileNotFoundError:
        return []
    found = []
    for row in rows:
        if int(row[3], 16) == LISTENING[protocol]:
            text, port = row[1].split(":")
            words = [struct.pack("=I", int(text[i:i + 8], 16)) for i in range(0, len(text), 8)]
            found.append(entry(protocol, b"".join(words), int(port, 16), False))
    return found


class Scanner:
    def __init__(self) -> None:
        self.diag = None  # type: socket.socket | None

    def scan(self) -> bytes:
        tables = [(f, p) for f in (socket.AF_INET, socket.AF_INET6) for p in LISTENING]
        try:
            self.diag = self.diag or socket.socket(
                socket.AF_NETLINK, socket.SOCK_DGRAM, NETLINK_SOCK_DIAG)
            found = {e for f, p in tables for e in from_netlink(self.diag, f, p)}
        except OSError:
            found = {e for f, p in tables for e in from_proc(f, p)}
        return b"".join(sorted(found)[:MAX_LISTENERS])


def send(kind: bytes, flow: int, payload: bytes) -> None:
    sys.stdout.buffer.write(HEADER.pack(kind, flow, len(payload)) + payload)


class Flow:
    """The socket that stands for one UDP client of the host."""

    def __init__(self, number: int, target: bytes) -> None:
        self.number, self.target, self.used = number, target, time.monotonic()
        address, port = struct.unpack("!16sH", target)
        family = socket.AF_INET6
        if address.startswith(V4_MAPPED):
            family, address = socket.AF_INET, address[12:]
        self.socket = socket.socket(family, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
        self.socket.connect((socket.inet_ntop(family, address), port))


class Relay:
    def __init__(self, poll: select.poll) -> None:
        self.poll = poll
        self.by_number: "dict[int, Flow]" = {}
        self.by_descriptor: "dict[int, Flow]" = {}

    def to_server(self, number: int, target: bytes, data: bytes) -> None:
        flow = self.by_number.get(number)
        if flow and flow.target != target:
            self.drop(flow)
            flow = None
        try:
            flow = flow or self.add(Flow(number, target))
            flow.used = time.monotonic()
            flow.socket.send(data)
        except OSError:
            pass  # UDP may lose datagrams

    def to_host(self, descriptor: int) -> None:
        flow = self.by_descriptor.get(descriptor)
        if not flow:
            return
        try:
            data = flow.socket.recv(65535)
        except OSError:
            return
        flow.used = time.monotonic()
        send(DATAGRAM, flow.number, data)

    def add(self, flow: Flow) -> Flow:
        if len(self.by_number) == MAX_FLOWS:
            self.drop(min(self.by_number.values(), key=lambda f: f.used))
        self.by_number[flow.number] = self.by_descriptor[flow.socket.fileno()] = flow
        self.poll.register(flow.socket, select.POLLIN)
        return flow

    def drop(self, flow: Flow) -> None:
        del self.by_number[flow.number], self.by_descriptor[flow.socket.fileno()]
        self.poll.unregister(flow.socket)
        flow.socket.close()

    def expire(self, now: float) -> None:
        for flow in [f for f in self.by_number.values() if now - f.used > FLOW_IDLE]:
            self.drop(flow)


def main() -> None:
    worker.request_input()
    poll = select.poll()
    poll.register(0, select.POLLIN)
    scanner, relay = Scanner(), Relay(poll)
    pending, reported, next_scan, next_report = b"", b"", 0.0, 0.0
    while True:
        now = time.monotonic()
        if now >= next_scan:
            listeners, next_scan = scanner.scan(), now + SCAN_EVERY
            if listeners != reported or now >= next_report:
                send(LISTENERS, 0, listeners)
                reported, next_report = listeners, now + HEARTBEAT
            relay.expire(now)
        sys.stdout.buffer.flush()
        for descriptor, _ in poll.poll((next_scan - now) * 1000):
            if descriptor != 0:
                relay.to_host(descriptor)
                continue
            data = os.read(0, 65536)
            if not data:
                return
            pending += data
            while len(pending) >= HEADER.size:
                kind, flow, length = HEADER.unpack_from(pending)
                end = HEADER.size + length
                if len(pending) < end:
                    break
                payload, pending = pending[HEADER.size:end], pending[end:]
                if kind == SCAN:
                    next_scan = next_report = 0.0
                elif kind == DATAGRAM:
                    relay.to_server(flow, payload[:18], payload[18:])
