"""All kinds of steps. Each module enters its own into the table when it is imported."""
from ..dice import KINDS
from . import aids, faults, files, services, snapshots, volumes

__all__ = ["KINDS", "aids", "faults", "files", "services", "snapshots", "volumes"]
