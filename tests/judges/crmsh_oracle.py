"""Asks Debian's crmsh what it makes of a configuration text. It needs no cluster.

Each line of the input is {"input": TEXT}. Each line of the output is {"ok", "show", "xml", "log"},
or {"ok": false, "error", "log"} if crmsh raised an exception. crmsh is used as a library, because
starting it for each text takes too long.
"""

import contextlib
import importlib
import io
import json
import logging
import logging.handlers
import os
import shlex
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any


def crmsh(name: str) -> Any:
    """Imports a module of crmsh. It reads the environment then, so that has to be set before."""
    return importlib.import_module(f"crmsh.{name}")


class Oracle:
    """crmsh, working on an empty CIB in a file."""

    def __init__(self, home: Path) -> None:
        self.empty = subprocess.check_output(["cibadmin", "--empty"], text=True)
        (home / "empty.xml").write_text(self.empty)
        os.environ.update(CIB_file=str(home / "empty.xml"), HOME=str(home), TERM="dumb")
        # Without root, crmsh cannot open its log file. Its messages are collected below.
        with contextlib.suppress(PermissionError):
            crmsh("log").setup_logging()
        crmsh("options").batch = True
        crmsh("options").interactive = False
        crmsh("config").core.check_frequency = "never"
        self.cibconfig = crmsh("cibconfig")
        self.log = logging.handlers.BufferingHandler(sys.maxsize)
        # crmsh looks its handler up by this name.
        self.log.set_name("console")
        for name in list(logging.root.manager.loggerDict):
            if name.split(".")[0] == "crmsh":
                logger = logging.getLogger(name)
                logger.handlers = [self.log]
                logger.propagate = False
                logger.setLevel(logging.INFO)

    def configure(self, text: str) -> dict[str, object]:
        factory = self.cibconfig.cib_factory
        factory.reset()
        crmsh("idmgmt").clear()
        factory.initialize(cib=self.empty)
        lines = [line for line in crmsh("utils").lines2cli(text) if not line.startswith("#")]
        accepted = [factory.create_object(*shlex.split(line)) is True for line in lines]
        with crmsh("clidisplay").nopretty():
            objects = self.cibconfig.mkset_obj()
            show = getattr(objects, "repr_nopretty", objects.repr)()
            xml = self.cibconfig.mkset_obj("xml").repr()
        return {"ok": all(accepted), "show": show.strip(), "xml": xml}

    def answer(self, text: str) -> dict[str, object]:
        self.log.flush()
        try:
            with contextlib.redirect_stdout(io.StringIO()):
                answer = self.configure(text)
        # crmsh refuses some texts by crashing.
        except (Exception, SystemExit) as error:
            answer = {"ok": False, "error": repr(error)}
        answer["log"] = [f"{entry.levelname}: {entry.getMessage()}" for entry in self.log.buffer]
        return answer


def main() -> None:
    with tempfile.TemporaryDirectory(prefix="crmsh-oracle-") as home:
        oracle = Oracle(Path(home))
        for line in sys.stdin:
            print(json.dumps(oracle.answer(json.loads(line)["input"])), flush=True)


if __name__ == "__main__":
    main()
