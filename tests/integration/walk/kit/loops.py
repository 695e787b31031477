"""The loop devices of a machine. They belong to the host's kernel, and would outlive it."""
import subprocess

from .host import names_in, text_of, until


def binding(loop: str) -> str:
    """A number that the kernel never gives to another binding, or nothing if the device is free."""
    bound = "backing_file" in names_in(f"/sys/block/{loop}/loop")
    return text_of(f"/sys/block/{loop}/diskseq") if bound else ""


class Loops:
    """Knows a machine's devices by the tag in the paths of their files, and touches no others."""

    def __init__(self, tag: str) -> None:
        self.tag = tag
        self.known: dict[str, str] = {}

    def note(self) -> None:
        """Looks for new devices. A path loses the tag when its file system is unmounted."""
        for loop in names_in("/sys/block"):
            before = binding(loop)
            if f"/{self.tag}/" in text_of(f"/sys/block/{loop}/loop/backing_file") and before:
                self.known[loop] = before

    def bound(self) -> list[str]:
        return [loop for loop, known in self.known.items() if binding(loop) == known]

    def release(self) -> None:
        """Frees each device, at the latest when its last user has gone."""
        for loop in self.bound():
            # It may have freed itself meanwhile. `await_free` finds a real failure.
            subprocess.run(["losetup", "--detach", f"/dev/{loop}"], capture_output=True)

    def await_free(self) -> None:
        until(f"the loop devices of {self.tag} are free", lambda: not self.bound(), 60)
        self.known.clear()
