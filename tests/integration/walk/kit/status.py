"""Questions to the reply `Status` of the daemon's socket."""
from typing import Any

Json = Any


def volumes(status: Json) -> dict[str, Json]:
    return {one["name"]: one for one in status["state"]["cib"].get("volumes", [])}


def replicas(status: Json, name: str) -> dict[str, str]:
    """The disk of each replica, by its node."""
    listed = volumes(status).get(name, {}).get("replicas", [])
    return {one["node"]: one["disk"] for one in listed}


def in_sync(status: Json, name: str) -> set[str]:
    return set(status["state"]["volumes"].get(name, {}).get("in_sync", []))


def disks(status: Json, node: str) -> dict[str, Json]:
    """The records of a node's disks in pools, by their paths."""
    return dict(status["state"].get("storage", {}).get("disks", {}).get(node, {}))


def purpose(disk: Json) -> str:
    """`replica`, `snapshot`, `kept` or `doomed`."""
    told = disk["purpose"]
    return told if isinstance(told, str) else str(next(iter(told)))


def snapshots(status: Json) -> dict[str, Json]:
    listed = status["state"].get("storage", {}).get("snapshots", {})
    return {key: one for key, one in listed.items() if one["complete"]}


def jobs(status: Json) -> list[Json]:
    return list(status["state"].get("jobs", {}).get("all", []))


def open_jobs(status: Json) -> list[Json]:
    return [job for job in jobs(status) if not job["progress"]["end"]]


def last_job(status: Json) -> int:
    return int(status["state"].get("jobs", {}).get("last", 0))


def online(status: Json, node: str) -> bool:
    return bool(status["nodes"].get(node, {}).get("online"))
