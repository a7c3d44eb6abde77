"""Helpers for the examples that kill a node halfway through."""

import os
import signal
import time
from collections.abc import Callable

PORT = int(os.environ.get("REPLICAD_PORT", "7001"))

# Far longer than any condition needs, even on a busy machine.
WAIT_SECONDS = 60


def kill_node() -> None:
    """Sends SIGKILL to the process in REPLICAD_KILL_PID, if the variable is set.

    The process must not be the node at PORT: a client with default settings knows one address.
    """
    if pid := os.environ.get("REPLICAD_KILL_PID"):
        os.kill(int(pid), signal.SIGKILL)


def wait_until(what: str, is_true: Callable[[], bool]) -> None:
    """Polls a condition, and fails if it does not become true."""
    deadline = time.monotonic() + WAIT_SECONDS
    while not is_true():
        assert time.monotonic() < deadline, f"not within {WAIT_SECONDS} s: {what}"
        time.sleep(0.05)
