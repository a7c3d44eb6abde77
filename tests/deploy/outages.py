"""Checks that the files under deploy/ handle full disks, failed nodes and pods that are down."""

import os
import subprocess
import tempfile
from pathlib import Path

import yaml

DEPLOY = Path(__file__).resolve().parents[2] / "deploy"

# Pod 0 is down at first, and a deleted pod is down too, each until the script has paused.
KUBECTL = """#!/bin/sh
case $1 in
  get) echo 3 ;;
  wait) ! echo "$*" | grep -qFf down ;;
  delete) test ! -s down && echo "$2" | tee down ;;
esac
"""


def check_manifest() -> None:
    stateful_set, *others = yaml.safe_load_all((DEPLOY / "kubernetes/replicad.yaml").read_text())
    assert stateful_set["spec"].get("updateStrategy") == {"type": "OnDelete"}
    services = [it["spec"] for it in others if it["kind"] == "Service"]
    balanced = [it for it in services if it.get("clusterIP") != "None"]
    assert all(it.get("sessionAffinity") == "ClientIP" for it in balanced)
    assert any(it.get("publishNotReadyAddresses") for it in balanced)


def check_supervisors() -> None:
    """systemd and Docker restart only a process that has ended."""
    for name in ["debian/replicad.service", "container/Dockerfile", "container/compose.yaml"]:
        starts = [line for line in (DEPLOY / name).read_text().splitlines() if "--config" in line]
        assert starts and all("--exit-on-failure" in line for line in starts), name


def check_rollout(work: Path) -> None:
    for name, script in [("kubectl", KUBECTL), ("sleep", "#!/bin/sh\n: >down\n")]:
        (work / name).write_text(script)
        (work / name).chmod(0o755)
    (work / "down").write_text("pod/replicad-0\n")
    environment = {"PATH": f"{work}:{os.environ['PATH']}"}
    rollout = [DEPLOY / "kubernetes/rollout"]
    deleted = subprocess.check_output(rollout, cwd=work, env=environment, text=True)
    assert deleted.split() == [f"pod/replicad-{ordinal}" for ordinal in range(3)]


check_manifest()
check_supervisors()
with tempfile.TemporaryDirectory() as directory:
    check_rollout(Path(directory))
print("the deployment files handle full disks, failed nodes and a rollout during an outage")
