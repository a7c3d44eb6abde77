"""Installs the Debian package into an overlay of this system, and runs the tour and the service."""

import os
import re
import shlex
import shutil
import signal
import subprocess
import sys
from pathlib import Path

from support import ROOT, documented, get, private_directory, run, until

# The parts of the tour's output that differ between runs.
VARIABLE = re.compile(r"\d+\.\d+ s|\d+ rows/s|^(NODE|\d) +(ADDRESS|127).*", re.MULTILINE)

# Prints replies as on a terminal.
PRELUDE = 'set -e; redis-cli() { command redis-cli --no-raw "$@" || true; }\n'


def enter_overlay(package: str) -> None:
    """Makes a throwaway copy of the system the root, and hides the checkout."""
    work = private_directory()
    for name in ["upper", "work", "root"]:
        (work / name).mkdir()
    layers = f"lowerdir=/,upperdir={work}/upper,workdir={work}/work"
    root = work / "root"
    run("mount", "-t", "overlay", "-o", layers, "overlay", root)
    for name in ["dev", "proc"]:
        run("mount", "--rbind", f"/{name}", root / name)
    shutil.copy(package, root / "replicad.deb")
    if (root / ROOT.relative_to("/")).exists():
        run("mount", "-t", "tmpfs", "tmpfs", root / ROOT.relative_to("/"))
    os.chroot(root)
    Path("/tour").mkdir()
    os.chdir("/tour")
    os.environ["PATH"] = "/usr/sbin:/usr/bin:/sbin:/bin"


def lines(output: str) -> list[str]:
    return sorted(VARIABLE.sub("", output).splitlines())


def run_tour() -> None:
    tour = Path("/usr/share/doc/replicad/server/tour.md").read_text()
    steps = re.findall(r"```sh\n([^`]*)```\n(?:\n```text\n(.*?)```)?", tour, re.DOTALL)
    (_, banner), *steps = steps
    cluster = subprocess.Popen(["replicad"], stdout=subprocess.PIPE, text=True)
    assert cluster.stdout and len(steps) > 5
    for expected in banner.splitlines(keepends=True):
        assert (printed := cluster.stdout.readline()) == expected, printed
    assert "<title>replicad" in get("http://127.0.0.1:7080/")[1]
    for commands, expected in steps:
        # The package and this machine's tools make these two lines unnecessary.
        commands = re.sub(r"^(export PATH|sudo apt-get).*", "", commands, flags=re.MULTILINE)
        printed = run("bash", "-c", PRELUDE + commands)
        assert lines(printed) == lines(expected), f"{commands}\n{printed}"
    cluster.send_signal(signal.SIGINT)
    assert cluster.wait() == 0


def run_service(install: str) -> None:
    """Runs the unit's command as its user. systemd checks the unit, but does not start it."""
    unit = run("dpkg", "--listfiles", "replicad")
    unit = next(line for line in unit.splitlines() if line.endswith("/replicad.service"))
    run("systemd-analyze", "verify", unit)
    run("systemd-analyze", "security", "--offline=true", "--threshold=15", unit)
    run("replicad", "init", "localhost")
    run("sh", "-c", install.removeprefix("sudo "), cwd=Path("replicad-cluster"))
    run("install", "-d", "-m", "700", "-o", "replicad", "/var/lib/replicad")
    settings = dict(re.findall(r"^(\w+)=(.*)", Path(unit).read_text(), re.MULTILINE))
    start = shlex.split(settings["ExecStart"].replace("$FLAGS", ""))
    node = subprocess.Popen(start, user=settings["User"], group=settings["Group"], extra_groups=[])
    until("the node listens", lambda: get("http://127.0.0.1:7201/health")[0] == 200)
    run("replicad", "bootstrap", "--config", "/etc/replicad/node.toml")
    until("the node is ready", lambda: get("http://127.0.0.1:7201/ready")[0] == 200)
    node.terminate()
    assert node.wait() == 0


install = documented("sudo install")
enter_overlay(sys.argv[1])
# Slim systems exclude documentation.
run("dpkg", "--path-include=/usr/share/*", "--install", "/replicad.deb")
assert Path("/usr/share/man/man1/replicad-init.1.gz").exists()
run("bash", "-c", "source /usr/share/bash-completion/completions/replicad; complete -p replicad")
run_tour()
run_service(install)
run("dpkg", "--purge", "replicad")
assert Path("/var/lib/replicad/store").exists(), "removing the package has deleted the data"
print("the installed package has run the tour and the service's command")
