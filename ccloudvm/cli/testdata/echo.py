"""echo.py ADDRESS PORT: a TCP and UDP echo server, which detaches once it listens."""
import os
import select
import socket
import sys


def main(address: str, port: int) -> None:
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    tcp = socket.create_server((address, port), family=family)
    udp = socket.socket(family, socket.SOCK_DGRAM)
    udp.bind((address, port))
    if os.fork():
        return
    os.setsid()
    os.closerange(0, 3)
    while True:
        if udp in select.select([tcp, udp], [], [])[0]:
            udp.sendto(*udp.recvfrom(65535))
            continue
        try:
            with tcp.accept()[0] as client:
                client.sendall(client.makefile("rb").read())
        except OSError:
            pass


main(sys.argv[1], int(sys.argv[2]))
