"""Ways to lose data that were once found. Each module enters its cases into the table."""
from . import (aliases, blank_sources, comebacks, damage, deletion, devices, divergence, drains,
               files, former_disks, former_nodes, half_copies, identity, last_copies, last_steps,
               late_disks, late_force, late_removal, late_swaps, long_moves, lost_blocks,
               lost_devices, meanwhile, mishaps, missed_removal, mounts, namesakes, new_cluster,
               no_room, no_serial, old_devices, own_writes, primaries, recovered, rejoined, reloads,
               restore, returns, reuse, rollbacks, rules, second_copies, small_disks, stale_disks,
               stopped_peers, strangers, streams, survivors, swaps, uncompared, unflushed)
from .case import CASES

__all__ = ["CASES", "aliases", "blank_sources", "comebacks", "damage", "deletion", "devices",
           "divergence", "drains", "files", "former_disks", "former_nodes", "half_copies",
           "identity", "last_copies", "last_steps", "late_disks", "late_force", "late_removal",
           "late_swaps", "long_moves", "lost_blocks", "lost_devices", "meanwhile", "mishaps",
           "missed_removal", "mounts", "namesakes", "new_cluster", "no_room", "no_serial",
           "old_devices", "own_writes", "primaries", "recovered", "rejoined", "reloads", "restore",
           "returns", "reuse", "rollbacks", "rules", "second_copies", "small_disks", "stale_disks",
           "stopped_peers", "strangers", "streams", "survivors", "swaps", "uncompared", "unflushed"]
