"""Helpers for tests that run in namespaces of their own, which end all processes with the test."""

import os
import re
import subprocess
import time
import urllib.error
import urllib.request
from collections.abc import Callable
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
REPLICAD = os.environ["REPLICAD"]
DIRECT = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def run(*words: str | Path, stdin: str = "", cwd: Path | None = None) -> str:
    """Runs a command that must succeed, and returns its output."""
    done = subprocess.run(words, input=stdin, cwd=cwd, capture_output=True, text=True, timeout=600)
    assert done.returncode == 0, f"{words}: {done.stdout}{done.stderr}"
    return done.stdout


def until(what: str, is_true: Callable[[], object]) -> None:
    """Waits for a condition. A failed assertion counts as false."""
    deadline = time.monotonic() + 180
    while True:
        try:
            assert is_true(), what
            return
        except AssertionError:
            if time.monotonic() > deadline:
                raise
        time.sleep(0.2)


def get(url: str) -> tuple[int, str]:
    """Returns the status and the body of a reply, or the status 0 if there is none."""
    try:
        with DIRECT.open(url, timeout=10) as reply:
            return reply.status, reply.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()
    except OSError:
        return 0, ""


def documented(start: str) -> str:
    """Returns the first command in docs/server/deployment.md that begins with `start`."""
    page = (ROOT / "docs/server/deployment.md").read_text().replace("\\\n", "")
    found = re.search(rf"^ *({re.escape(start)}.*)$", page, re.MULTILINE)
    assert found, f"docs/server/deployment.md has no `{start}`"
    return found[1]


def private_directory() -> Path:
    """Returns an empty directory that disappears with the mount namespace."""
    assert os.getpid() == 1, "start this test with tests/deploy/run"
    run("mount", "-t", "tmpfs", "tmpfs", "/run")
    return Path("/run")
