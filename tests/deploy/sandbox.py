"""Runs the program as deploy/container/Dockerfile describes it, without a container engine.

Each container has its own network, PID 1, address and read-only root. The user, the environment,
the working directory and the entry point come from the last stage of the Dockerfile.
"""

import itertools
import json
import os
import re
import signal
import subprocess
from pathlib import Path

from support import REPLICAD, ROOT, get, run

STAGE = (ROOT / "deploy/container/Dockerfile").read_text().rsplit("\nFROM ", 1)[1]


def instruction(name: str) -> list[str]:
    return re.findall(rf"^{name} (.*)", STAGE, re.MULTILINE)


ENTRYPOINT, CMD = (json.loads(instruction(name)[0]) for name in ["ENTRYPOINT", "CMD"])
USER = int(instruction("USER")[0].split(":")[0])
WORKDIR = instruction("WORKDIR")[0]
ENV = dict(line.split("=", 1) for line in instruction("ENV")) | {"PATH": "/usr/local/bin:/usr/bin"}


class Network:
    """A bridge in the test's own namespace, and a hosts file that stands in for DNS."""

    def __init__(self, work: Path) -> None:
        self.hosts = work / "hosts"
        self.hosts.touch()
        self.addresses: dict[str, str] = {}
        self.numbers = itertools.count(2)
        run("ip", "link", "add", "bridge0", "up", "type", "bridge")
        run("ip", "address", "add", "198.18.0.1/24", "dev", "bridge0")

    def attach(self, name: str) -> tuple[str, str]:
        """Gives the name a new address. Returns the namespace and the address."""
        number = next(self.numbers)
        space, address = f"host{number}", f"198.18.0.{number}"
        run("ip", "netns", "add", space)
        run("ip", "link", "add", space, "type", "veth", "peer", "eth0", "netns", space)
        run("ip", "link", "set", space, "master", "bridge0", "up")
        for words in ["link set lo up", "link set eth0 up", f"address add {address}/24 dev eth0"]:
            run("ip", "-n", space, *words.split())
        self.addresses[name] = address
        self.hosts.write_text("".join(f"{ip} {host}\n" for host, ip in self.addresses.items()))
        return space, address


class Container:
    def __init__(
        self,
        network: Network,
        name: str,
        command: list[str],
        mounts: list[tuple[Path, str, bool]],
        environment: dict[str, str] | None = None,
        directory: str = WORKDIR,
    ) -> None:
        """Starts `command`. Each mount is a source, a target, and whether it is read-only."""
        space, self.address = network.attach(name)
        variables = [f"{key}={value}" for key, value in (ENV | (environment or {})).items()]
        self.as_user = ["setpriv", f"--reuid={USER}", f"--regid={USER}", "--clear-groups"]
        self.as_user += ["env", "-i", "-C", directory, *variables]
        words = ["nsenter", f"--net=/run/netns/{space}", "bwrap", "--unshare-pid", "--as-pid-1"]
        words += ["--proc", "/proc", "--dev", "/dev", "--dir", "/etc", "--dir", "/var/lib"]
        for system in ["/usr", "/bin", "/lib", "/lib64"]:
            words += ["--ro-bind-try", system, system]
        words += ["--tmpfs", "/usr/local/bin", "--ro-bind", REPLICAD, "/usr/local/bin/replicad"]
        words += ["--ro-bind", str(network.hosts), "/etc/hosts"]
        for source, target, is_read_only in mounts:
            words += ["--ro-bind" if is_read_only else "--bind", str(source), target]
        read, write = os.pipe()
        words += ["--remount-ro", "/", "--info-fd", str(write), *self.as_user, *command]
        self.log = network.hosts.with_name(f"{space}-{name}.log")
        with self.log.open("w") as log:
            self.process = subprocess.Popen(words, stdout=log, stderr=log, pass_fds=[write])
        os.close(write)
        with os.fdopen(read) as info:
            self.pid = json.load(info)["child-pid"]

    def execute(self, *words: str, stdin: str = "") -> str:
        return run(
            "nsenter", "-t", str(self.pid), "-m", "-n", "-p", *self.as_user, *words, stdin=stdin
        )

    def status_of(self, port: int, path: str) -> int:
        assert self.process.poll() is None, self.log.read_text()
        return get(f"http://{self.address}:{port}{path}")[0]

    def stop(self) -> None:
        os.kill(self.pid, signal.SIGTERM)
        assert self.process.wait() == 0, self.log.read_text()


def volume(path: Path) -> Path:
    """Creates a directory that the image's user can write, unless it exists."""
    if not path.exists():
        (path / "lost+found").mkdir(parents=True)
        os.chown(path, USER, USER)
    return path
