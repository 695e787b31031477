"""The power strip behind the fence agent `fence_power`. They talk through FIFOs in /lab."""
import os
import threading
from collections.abc import Callable

from .machines import Machines


class Strip:
    """Only switches machines off. The test boots them again when it heals its faults."""

    def __init__(self, machines: Machines, say: Callable[[str], None]) -> None:
        self.machines, self.say = machines, say
        (machines.lab / "names").write_text("\n".join(machines.names) + "\n")
        os.mkfifo(machines.lab / "power")
        self.fifo = os.open(machines.lab / "power", os.O_RDWR)
        self.thread = threading.Thread(target=self.serve, daemon=True)
        self.thread.start()

    def serve(self) -> None:
        with open(self.fifo, closefd=False) as requests:
            while words := requests.readline().split():
                wish, target, asker, reply = words
                # Of two nodes that fence each other, only the first one is heard.
                if asker in self.machines.live():
                    code = self.switch(wish, target)
                    self.say(f"FENCE {asker} asks for {wish} of {target}: {code}")
                    fd = os.open(self.machines.lab / reply, os.O_RDWR)
                    os.write(fd, f"{code}\n".encode())
                    os.close(fd)

    def switch(self, wish: str, target: str) -> int:
        """Returns the exit code of the agent."""
        if wish == "status":
            return 0 if target in self.machines.live() else 2
        if wish not in ("off", "reboot"):
            return 1
        self.machines.off(target)
        return 0

    def close(self) -> None:
        os.write(self.fifo, b"\n")
        self.thread.join()
        os.close(self.fifo)
