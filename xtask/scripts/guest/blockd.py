#!/usr/bin/env python3
"""Talks to the block daemon of a machine that has no cluster manager.

blockd.py JSON      sends one request, and prints the answer
blockd.py status    prints a line for each volume
"""

import json
import socket
import sys

SOCKET = "/run/crm/blockd.sock"


def ask(request: str) -> str:
    with socket.socket(socket.AF_UNIX) as link:
        link.settimeout(60)
        link.connect(SOCKET)
        link.sendall(request.encode() + b"\n")
        return link.makefile().readline().strip()


def status() -> None:
    for volume in json.loads(ask('{"Status":{"volume":null}}'))["Status"]:
        role = "primary" if volume["primary"] else "secondary"
        peers = [
            (peer["node"], peer["connection"], peer["disk"], peer["out_of_sync_bytes"])
            for peer in volume["peers"]
        ]
        print(volume["name"], role, volume["disk"], volume["front"], peers)


if __name__ == "__main__":
    if sys.argv[1] == "status":
        status()
    else:
        print(ask(sys.argv[1]))
