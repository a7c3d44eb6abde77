"""Checks that the rollout script restarts no pod while another is down."""

import os
import subprocess
import tempfile
from pathlib import Path

DEPLOY = Path(__file__).resolve().parents[2] / "deploy"

# Pod 0 is down at first, and a deleted pod is down too, each until the script has paused.
KUBECTL = """#!/bin/sh
case $1 in
  get) echo 3 ;;
  wait) ! echo "$*" | grep -qFf down ;;
  delete) test ! -s down && echo "$2" | tee down ;;
esac
"""


def check_rollout(work: Path) -> None:
    for name, script in [("kubectl", KUBECTL), ("sleep", "#!/bin/sh\n: >down\n")]:
        (work / name).write_text(script)
        (work / name).chmod(0o755)
    (work / "down").write_text("pod/replicad-0\n")
    environment = {"PATH": f"{work}:{os.environ['PATH']}"}
    rollout = [DEPLOY / "kubernetes/rollout"]
    deleted = subprocess.check_output(rollout, cwd=work, env=environment, text=True)
    assert deleted.split() == [f"pod/replicad-{ordinal}" for ordinal in range(3)]


with tempfile.TemporaryDirectory() as directory:
    check_rollout(Path(directory))
print("a rollout waits for pods that are down")
