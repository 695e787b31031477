"""Ways to lose data that were once found. Each module enters its cases into the table."""
from . import (deletion, devices, files, identity, last_copies, mishaps, mounts, namesakes,
               restore, rollbacks, strangers, streams)
from .case import CASES

__all__ = ["CASES", "deletion", "devices", "files", "identity", "last_copies", "mishaps", "mounts",
           "namesakes", "restore", "rollbacks", "strangers", "streams"]
