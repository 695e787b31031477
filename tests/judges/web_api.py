"""web_api.py EXECUTABLE LAB: tries the HTTP API and the pages of a node of a running lab.

The exit code is 0 if all replies are right.
"""

import html
import importlib
import re
import socket
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from typing import Any
from urllib.parse import urlencode

from web_lab import LIMIT_S, Lab, Reply, expect, send, step, until

# It comes without types.
jsonschema = importlib.import_module("jsonschema")

BASE = "/api/v1"
ROLES = ["read-only", "operator", "admin"]
# What an operator may do. It is not taken from the document, which could be wrong with the server.
OPERATIONS = {"standby", "online", "move", "start", "stop", "restart", "cleanup", "test", "silence"}
# The previews that this cluster must refuse: it has no split brain, no open job and no third node.
REFUSED = {"resolve": 422, "cancel": 422, "evacuate": 409}
MARKUP = "<img src=x onerror=alert(1)>"
METRICS = (
    "import http.client as h; c = h.HTTPConnection(\"127.0.0.1:7641\"); "
    "c.request(\"GET\", \"/metrics\"); print(c.getresponse().read().decode())"
)
QUICK_S = 2
FLOOD_S = 3
# Longer than a status counts, and than crmd may take to answer.
PAUSE_S = 9


class Api:
    def __init__(self, lab: Lab, address: str, tokens: dict[str, str]) -> None:
        self.lab, self.address, self.tokens = lab, address, tokens
        self.document = send(address, "GET", f"{BASE}/openapi.json", {}).json()

    def bearer(self, role: str) -> dict[str, str]:
        return {"Authorization": f"Bearer {self.tokens[role]}"}

    def get(self, path: str) -> Reply:
        return send(self.address, "GET", path, self.bearer("admin"))

    def read(self, path: str) -> Any:
        reply = self.get(BASE + path)
        expect(reply.status == 200, (path, reply))
        return reply.json()

    def post(self, path: str, body: Any = None, role: str = "admin", **more: str) -> Reply:
        headers = {name.replace("_", "-"): value for name, value in more.items()}
        return send(self.address, "POST", BASE + path, self.bearer(role) | headers, body)

    def act(self, path: str, body: Any = None, role: str = "admin", **more: str) -> Any:
        """Carries an action out, and waits for its job."""
        reply = self.post(path, body, role, **more)
        expect(reply.status in (200, 202), (path, reply))
        if job := reply.headers["Location"]:
            until(job, lambda: not self.get(job).json()["open"])
            expect(self.get(job).json()["state"] == "finished", self.get(job))
        return reply.json()

    def check_shape(self, operation: Any, reply: Reply) -> None:
        responses = operation["responses"]
        content = responses.get(str(reply.status), responses["default"])["content"]
        kind = reply.headers.get_content_type()
        expect(kind in content, (operation["operationId"], reply))
        schema = content[kind]["schema"] | {"components": self.document["components"]}
        value = reply.json() if kind == "application/json" else reply.text
        jsonschema.Draft202012Validator(schema).validate(value)

    def wait_for_status(self) -> None:
        until("the first status", lambda: self.get(f"{BASE}/status").status == 200)


def actions_take_effect(api: Api) -> None:
    service = {"recipe": "vip", "ip": "192.168.7.201/24", "name": "extra"}
    share = api.post("/services", service | {"recipe": "nfs"})
    expect(share.status == 422 and "needs a directory" in share.text, share)
    api.act("/services", service)
    until("extra to run", lambda: api.read("/resources/extra")["state"] == "running")
    api.act("/resources/extra/stop", role="operator")
    until("extra to stop", lambda: api.read("/resources/extra")["state"] == "stopped")
    newest = api.read("/revisions")[0]
    expect("token operator" in newest["author"], newest)
    api.act(f"/revisions/{newest['version']}/undo")
    until("extra to run again", lambda: api.read("/resources/extra")["state"] == "running")
    text = {"text": api.read("/configuration")["text"]}
    expect(api.post("/configuration", text).status == 428, "a change without If-Match")
    old = api.post("/configuration", text, If_Match=f'"{newest["version"]}"')
    expect(old.status == 412, old)
    # The second change comes while the server pauses after the first.
    for round_ in range(3):
        names = [f"property cluster-recheck-interval={round_}{n}1s" for n in (1, 2)]
        api.lab.sh(api.lab.active, " && ".join(f"crm configure {name}" for name in names))
        expect(names[1].split()[1] in api.read("/configuration")["text"], "an old configuration")


def storage_takes_effect(api: Api) -> None:
    def nodes(volume: str) -> list[str]:
        return [replica["node"] for replica in api.read(f"/volumes/{volume}")["replicas"]]

    def settled(volume: str) -> None:
        until(f"{volume} to be good", lambda: api.read(f"/volumes/{volume}")["health"] == "good")

    api.lab.make_pool()
    large = api.post("/volumes", {"name": "data", "size": "1T"})
    expect(large.status == 409 and "has room for" in large.text, large)
    api.act("/volumes", {"name": "data", "size": "8M", "replicas": 1})
    settled("data")
    [first], second = nodes("data"), api.read("/volumes/data/why")["next"]
    said = api.lab.sh(first, "crm why data")
    expect(f"would go to {second}" in said and re.search(f"{first} +has a replica", said), said)
    api.act("/volumes/data/move", {"from": first})
    expect(nodes("data") == [second], nodes("data"))
    settled("data")
    api.act("/volumes/data/snapshots", {"name": "one", "keep": "1h"})
    api.act("/snapshots/data@one/rollback")
    settled("data")
    one, before = api.read("/volumes/data/snapshots")
    expect(one["expires_ms"] and before["cause"] == "rollback", (one, before))
    api.act(f"/snapshots/{before['snapshot']}/delete")
    expect(api.read("/snapshots") == [one], api.read("/snapshots"))
    # The disk has its metadata too. Those that were given up count until they are removed.
    promised = {first: 0, second: 12 << 20}
    until("the old disks to go", lambda: promised == {
        site["node"]: site["promised_bytes"] for site in api.read("/pools/files")["nodes"]
    })
    metrics = api.lab.sh(api.lab.active, f"python3 -c '{METRICS}'")
    for line in [
        'crm_volume_snapshots{name="data"} 1',
        f'newest_snapshot_timestamp_seconds{{name="data"}} {one["when_ms"] // 1000}',
        f'promised_bytes{{pool="files",node="{second}",kind="directory"}} {promised[second]}',
    ]:
        expect(line in metrics, f"{line} is not in {metrics[-2500:]}")

    # The cluster has its one NFS server already, so this only shows that the pool is asked.
    share = {"recipe": "nfs", "directory": "/share", "size": "1T", "ip": "192.168.7.203/24"}
    plan = api.post("/services?dry_run=true", share | {"pool": "files"})
    expect(plan.status == 409 and "in the pool files" in plan.text, plan)
    text = api.read("/configuration")["text"].replace("size=8MiB", "size=16MiB")
    plan = api.post("/configuration?dry_run=true", {"text": text}, If_Match=version_of(api))
    expect(f"Enlarge the disk of data on {second}" in plan.text, plan)
    larger = "crm configure show | sed s/size=8MiB/size={}/ | crm plan - 2>&1; true"
    for size, words in [("16M", "Disks in pools:\n  Enlarge the disk"), ("1T", "has room for")]:
        said = api.lab.sh(first, larger.format(size))
        expect(words in said, said)


def version_of(api: Api) -> str:
    return f'"{api.read("/status")["version"]}"'


def every_route(api: Api) -> None:
    # The newest change has to be one that can be undone, which a rollback cannot.
    api.lab.sh(api.lab.active, "crm volume set data snapshot-keep=7")
    configuration = api.read("/configuration")
    version = str(configuration["version"])
    names = {
        "node": api.lab.active, "resource": "HA", "volume": "data", "channel": "hook",
        "pool": "files", "snapshot": "data@one",
        "token": "spare", "version": version, "job": api.read("/jobs")[0]["id"],
    }
    holder = api.read("/volumes/data")["replicas"][0]["node"]
    bodies = {
        "/services": {"recipe": "vip", "ip": "192.168.7.202/24", "name": "other"},
        "/volumes": {"name": "other", "size": "8M"},
        "/volumes/{volume}/resolve": {"discard": holder},
        "/volumes/{volume}/move": {"from": holder},
        "/snapshots/{snapshot}/clone": {"name": "other"},
        "/configuration": {"text": configuration["text"] + "primitive new Dummy\n"},
        "/silence": {"time": "1h"},
    }
    routes = [(p, m, o) for p, of in api.document["paths"].items() for m, o in of.items()]
    expect(len(routes) > 30, routes)
    port = api.address.split(":")[1]
    for template, method, operation in routes:
        word, acts = template.rsplit("/", 1)[1], method == "post"
        everyday = word in OPERATIONS and not template.startswith("/volumes")
        needed = "read-only" if not acts else "operator" if everyday else "admin"
        expect(operation["x-role"] == needed, operation)

        def check(status: int, headers: dict[str, str], query: str = "") -> None:
            path = BASE + template.format(**names) + query
            headers = headers | {"If-Match": f'"{version}"'}
            body = bodies.get(template) if acts else None
            reply = send(api.address, method.upper(), path, headers, body)
            expect(reply.status == status, f"{method} {path}: not {status} but {reply}")
            expect("Access-Control-Allow-Origin" not in reply.headers, path)
            api.check_shape(operation, reply)

        # The refused requests are no previews, so one that passes changes the version.
        check(401, {})
        check(403, api.bearer("admin") | {"Origin": "https://elsewhere.example"})
        check(421, api.bearer("admin") | {"Host": "elsewhere.example"})
        check(401 if acts else 200, {"Cookie": f"crm{port}={api.tokens['admin']}"})
        for role in ROLES:
            if ROLES.index(role) < ROLES.index(needed):
                check(403, api.bearer(role))
            else:
                query = "?dry_run=true" if acts else ""
                check(REFUSED.get(word, 200), api.bearer(role), query)
    expect(str(api.read("/status")["version"]) == version, "a refusal or a preview has acted")
    expect(len(api.read("/snapshots")) == 1, "a refusal or a preview has changed the snapshots")


def login_by_link(api: Api, link: str) -> dict[str, str]:
    """Returns the header with the cookie."""
    body = urlencode({"secret": link})
    first = send(api.address, "POST", "/login", {}, body)
    expect("HttpOnly; SameSite=Strict" in first.headers["Set-Cookie"], first)
    expect(send(api.address, "POST", "/login", {}, body).status == 401, "a link works twice")
    return {"Cookie": first.headers["Set-Cookie"].split(";")[0]}


def logins(api: Api, cookie: dict[str, str]) -> None:
    def post(path: str, headers: dict[str, str], **fields: str) -> Reply:
        return send(api.address, "POST", path, headers, urlencode(fields))

    expect(send(api.address, "GET", "/", {}).headers["Location"] == "/login", "a stranger")
    form = re.findall('name="form" value="(.*?)"', send(api.address, "GET", "/", cookie).text)[0]
    drain = {"action": "standby", "node": api.lab.active, "step": "run"}
    expect(post("/do", cookie, **drain).status == 403, "a form without its token")
    foreign = cookie | {"Origin": "https://elsewhere.example"}
    expect(post("/do", foreign, form=form, **drain).status == 403, "a form of another site")
    reader = api.bearer("read-only")
    page = send(api.address, "GET", "/", reader).text
    expect("/do?" not in page, "a reader is offered an action")
    storage = send(api.address, "GET", "/storage", api.bearer("operator")).text
    expect(">one<" in storage and not re.search(r"/(do|form)\?", storage), storage)
    expect(send(api.address, "GET", "/form?action=clone", reader).status == 403, "a reader's form")
    own = re.findall('name="form" value="(.*?)"', page)[0]
    expect(post("/do", reader, form=own, **drain).status == 403, "a reader drains")
    expect(post("/logout", cookie, form=form).status == 303, "the logout")
    expect(send(api.address, "GET", f"{BASE}/status", cookie).status == 401, "the old cookie")

    spare = {"Authorization": f"Bearer {api.tokens['spare']}"}
    expect(send(api.address, "GET", f"{BASE}/status", spare).status == 200, "a good token")
    api.act("/tokens/spare/revoke")
    tries = [send(api.address, "GET", f"{BASE}/status", spare).status for _ in range(25)]
    expect(tries[0] == 401 and tries[-1] == 429, tries)
    api.read("/status")


def markup_stays_text(api: Api) -> None:
    # The agent repeats the name of the missing device in its error.
    before = api.read("/configuration")
    text = before["text"] + (
        f'primitive marked Filesystem description="about {MARKUP}</textarea>" '
        f'params device="/dev/{MARKUP}" directory=/mnt fstype=ext4\n'
        f'pool marked-pool "{api.lab.active}=directory:/run/{MARKUP}"\n'
    )
    api.act("/configuration", {"text": text}, If_Match=f'"{before["version"]}"')
    escaped = html.escape(MARKUP)
    error = f"{escaped} is not there"
    until("the agent's error", lambda: error in api.get("/services/marked").text)
    until("the error in the timeline", lambda: escaped in api.get("/history").text)
    version = api.read("/status")["version"]
    name = MARKUP.replace(" ", "%20").replace("<", "%3C").replace(">", "%3E")
    for path in [
        "/", "/services/marked", "/history", "/configuration", f"/revisions/{version}",
        f"/services/{name}", f"/nodes/{name}", f"/volumes/{name}", f"/jobs/{name}",
        f"/incidents/{name}", f"/do?action=standby&node={name}", f"/do?action=silence&time={name}",
        f"/do?action=create&recipe=vip&ip=%22%3E{name}",
        f"/form?action={name}", f"/form?action=clone&snapshot={name}&name=%22%3E{name}",
        f"/form?action=move-replica&volume={name}", f"/do?action=rollback&snapshot={name}",
        f"/do?action=create-volume&name=new&size={name}", "/storage", f"/nodes/{api.lab.active}",
    ]:
        page = api.get(path)
        expect(escaped in page.text, f"{path} does not have the text: {page.text}")
        expect("<img src=x" not in page.text, f"{path} has the markup")
        expect("script-src 'self';" in page.headers["Content-Security-Policy"], path)
    api.act(f"/revisions/{version}/undo")


def oversized_requests(api: Api) -> None:
    began = time.monotonic()
    # No body follows, so the server must not wait for one.
    for path in ["/login", "/do", f"{BASE}/configuration"]:
        headers = api.bearer("admin") | {"Content-Length": str(1 << 30)}
        expect(send(api.address, "POST", path, headers).status == 413, path)
    expect(api.post("/silence", {"time": "1" * 17_000}).status == 413, "a long body")
    expect(api.post("/silence", iter([b" " * 17_000])).status == 413, "a body without a length")
    expect(send(api.address, "GET", "/", {"Filler": "x" * 99_000}).status == 431, "a long head")
    expect(time.monotonic() - began < QUICK_S, "the refusals are slow")


def flood(api: Api) -> None:
    def ask(path: str) -> int:
        count = 0
        while time.monotonic() < end:
            reply = api.get(path)
            expect(reply.status == 200, reply)
            count += 1
        return count

    host, port = api.address.split(":")
    with ExitStack() as idle, ThreadPoolExecutor(16) as pool:
        # More than the server keeps.
        for _ in range(300):
            idle.enter_context(socket.create_connection((host, int(port)), LIMIT_S))
        api.read("/status")
        end = time.monotonic() + FLOOD_S
        counts = list(pool.map(ask, ["/", "/history", f"{BASE}/status", f"{BASE}/timeline"] * 4))
    expect(min(counts) > 0, counts)


def pause(api: Api) -> None:
    """What arrives while the server stands still is answered afterwards, since crmd is well."""
    paths = ["/", f"{BASE}/status", f"{BASE}/events"] * 2
    with ThreadPoolExecutor(len(paths) + 1) as pool:
        api.lab.signal_web(api.lab.active, "STOP")
        try:
            replies = pool.map(api.get, paths)
            metrics = pool.submit(api.lab.sh, api.lab.active, f"python3 -c '{METRICS}'")
            time.sleep(PAUSE_S)
        finally:
            api.lab.signal_web(api.lab.active, "CONT")
        for path, reply in zip(paths, replies, strict=True):
            expect(reply.status == 200 and "event: stale" not in reply.text, (path, reply))
        expect("crm_up 1" in metrics.result(), metrics.result())


def main() -> None:
    lab = Lab()
    tokens = {role: lab.token(role, role) for role in ROLES}
    tokens["spare"] = lab.token("spare", "admin")
    # Only the node's own loopback address is named, and nothing listens there.
    lab.sh(lab.active, "crm alert add webhook http://127.0.0.1:9/ --name hook")
    with lab.page(lab.active) as (address, link):
        api = Api(lab, address, tokens)
        # A link lasts for a minute only.
        cookie = login_by_link(api, link)
        api.wait_for_status()
        with step("actions"):
            actions_take_effect(api)
        with step("storage"):
            storage_takes_effect(api)
        with step("every route"):
            every_route(api)
        lab.sh(lab.active, "crm alert remove hook")
        with step("logins"):
            logins(api, cookie)
        with step("oversized requests"):
            oversized_requests(api)
        began_ms = time.time() * 1000
        with step("pause"):
            pause(api)
        with step("flood"):
            flood(api)
        lab.signal_web(lab.active, "KILL")
    with lab.page(lab.active) as (address, _):
        api = Api(lab, address, tokens)
        api.wait_for_status()
        ended_ms = time.time() * 1000
        expect(api.read("/resources/HA")["nodes"] == [lab.active], "the service has moved")
        with step("markup"):
            markup_stays_text(api)
        # The timeline lags. It has a later failure by now, so it has all of that time.
        events = [e for e in api.read("/timeline?after=0") if began_ms < e["time_ms"] < ended_ms]
        expect(not events, f"the flood or the death of crm web has had effects: {events}")


if __name__ == "__main__":
    main()
