"""Validates the Kubernetes and compose files, and runs their commands as local processes."""

import json
import os
import shlex
import shutil
import subprocess
from pathlib import Path

import yaml

from sandbox import CMD, ENTRYPOINT, USER, WORKDIR, Container, Network, volume
from support import REPLICAD, ROOT, documented, private_directory, run, until

MANIFEST = ROOT / "deploy/kubernetes/replicad.yaml"
ROWS = "".join(f"key{number:03}\t{number}\n" for number in range(200))


def validate_with_an_api_server(work: Path) -> None:
    """Has a real API server check the manifest, also against the restricted Pod Security level."""
    key, log = work / "accounts.pem", (work / "kubernetes.log").open("w")
    run("openssl", "genrsa", "-out", key, "2048")
    (work / "tokens").write_text("secret,admin,1,system:masters\n")
    flags = f"""--etcd-servers=http://127.0.0.1:2379 --bind-address=127.0.0.1
        --advertise-address=198.18.0.1 --cert-dir={work} --token-auth-file={work}/tokens
        --service-account-issuer=test --service-account-key-file={key}
        --service-account-signing-key-file={key}"""
    commands = [["etcd", f"--data-dir={work}/etcd"], ["kube-apiserver", *flags.split()]]
    servers = [subprocess.Popen(command, stdout=log, stderr=log) for command in commands]
    kubectl = ["kubectl", "--server=https://127.0.0.1:6443", "--token=secret", "--namespace=test"]
    kubectl += ["--insecure-skip-tls-verify", f"--cache-dir={work}", "--kubeconfig=/dev/null"]
    until("the API server is ready", lambda: run(*kubectl, "get", "--raw=/readyz"))
    run(*kubectl, "create", "namespace", "test")
    run(*kubectl, "label", "namespace", "test", "pod-security.kubernetes.io/warn=restricted")
    run(*kubectl, *shlex.split(documented("kubectl create secret"))[1:], cwd=work)
    apply = [*kubectl, "apply", "--dry-run=server", "--warnings-as-errors", "--filename=-"]
    text = MANIFEST.read_text()
    print(run(*apply, stdin=text), end="")
    for right, wrong in [("readinessProbe", "readyProbe"), ("drop: [ALL]", "drop: []")]:
        broken = text.replace(right, wrong).encode()
        assert subprocess.run(apply, input=broken, capture_output=True).returncode, wrong
    for server in servers:
        server.kill()


class StatefulSet:
    """Starts pods from the manifest, as the controller and a kubelet would."""

    def __init__(self, network: Network, work: Path) -> None:
        self.manifest = next(yaml.safe_load_all(MANIFEST.read_text()))
        self.pod = self.manifest["spec"]["template"]["spec"]
        (self.container,) = self.pod["containers"]
        self.network, self.work = network, work
        self.pods: dict[int, Container] = {}
        security = self.pod["securityContext"]
        assert security["runAsUser"] == security["fsGroup"] == USER
        self.secret = work / "secret"
        self.secret.mkdir()
        for file in (work / "replicad-cluster/nodes").iterdir():
            mounted = shutil.copy(file, self.secret)
            os.chown(mounted, 0, security["fsGroup"])
            os.chmod(mounted, self.pod["volumes"][0]["secret"]["defaultMode"])

    def start(self, *ordinals: int) -> None:
        for ordinal in ordinals:
            name = f"{self.manifest['metadata']['name']}-{ordinal}"
            fields, environment = {"metadata.name": name}, {}
            for variable in self.container["env"]:
                value = (
                    variable.get("value") or fields[variable["valueFrom"]["fieldRef"]["fieldPath"]]
                )
                environment[variable["name"]] = value
            arguments = self.container["args"]
            for key, value in environment.items():
                arguments = [word.replace(f"$({key})", value) for word in arguments]
            sources = {"config": self.secret, "data": volume(self.work / f"claim-{ordinal}")}
            mounts = [
                (sources[mount["name"]], mount["mountPath"], mount.get("readOnly", False))
                for mount in self.container["volumeMounts"]
            ]
            host = f"{name}.{self.manifest['spec']['serviceName']}"
            for init in self.pod["initContainers"]:
                container = Container(self.network, host, init["command"], mounts, {})
                assert container.process.wait() == 0, container.log.read_text()
            command = ENTRYPOINT + arguments
            self.pods[ordinal] = Container(self.network, host, command, mounts, environment)

    def delete(self, ordinal: int, with_claim: bool) -> None:
        self.pods.pop(ordinal).stop()
        if with_claim:
            shutil.rmtree(self.work / f"claim-{ordinal}")

    def passes(self, probe: str) -> list[bool]:
        request = self.container[probe]["httpGet"]
        ports = {port["name"]: port["containerPort"] for port in self.container["ports"]}
        port, path = ports[request["port"]], request["path"]
        return [pod.status_of(port, path) == 200 for pod in self.pods.values()]

    def kubectl_exec(self, start: str) -> str:
        """Runs a documented command in the first pod."""
        command = documented(f"kubectl exec replicad-0 -- {start}").split(" -- ", 1)[1]
        return self.pods[0].execute(*shlex.split(command, comments=True))

    def change(self, *flags: str) -> None:
        self.pods[0].execute("replicad", "layout", "plan", *flags, "--out", "plan.json")
        self.kubectl_exec("replicad layout apply")

    def expect(self, *ids: int) -> None:
        """Waits until all pods are ready, and checks their IDs and the data."""
        until("all pods are ready", lambda: all(self.passes("readinessProbe")))
        assert all(self.passes("livenessProbe"))
        files = [self.work / f"claim-{ordinal}/data/node.json" for ordinal in sorted(self.pods)]
        assert [json.loads(file.read_text())["node"] for file in files] == list(ids)
        last = self.pods[max(self.pods)]
        until("all keys are there", lambda: last.execute("replicad", "dump") == ROWS)
        print(f"the pods are the nodes {ids}")


def run_stateful_set(network: Network, work: Path) -> None:
    pods = StatefulSet(network, work)
    pods.start(*range(pods.manifest["spec"]["replicas"]))
    until("all pods have started", lambda: all(pods.passes("startupProbe")))
    assert not any(pods.passes("readinessProbe")), "a cluster has created itself"
    pods.kubectl_exec("replicad bootstrap")
    pods.pods[1].execute("replicad", "load", "--format", "tsv", "-", stdin=ROWS)
    pods.expect(1, 2, 3)
    pods.kubectl_exec("sh -c 'kill")
    until("the node reloads", lambda: "reloaded the certificates" in pods.pods[0].log.read_text())

    pods.kubectl_exec("touch compact")
    pods.delete(0, with_claim=False)
    pods.start(0)
    assert not (work / "claim-0/compact").exists()

    pods.start(3, 4)
    pods.expect(1, 2, 3, 4, 5)
    pods.kubectl_exec("replicad layout plan --add")
    pods.kubectl_exec("replicad layout apply")
    # One pod moves to another address with its volume, and one loses its volume.
    for ordinal, with_claim in [(3, False), (1, True)]:
        pods.delete(ordinal, with_claim)
        pods.start(ordinal)
        pods.expect(1, 2, 3, 4, 5)

    pods.kubectl_exec("replicad layout plan --remove")
    pods.kubectl_exec("replicad layout apply")
    for _ in ["joins under an unused ID", "finds that ID again"]:
        pods.delete(4, with_claim=True)
        pods.start(4)
        pods.expect(1, 2, 3, 4, 105)
        if "105" not in pods.pods[0].execute("replicad", "layout", "show"):
            pods.change("--add", "105")

    # The ordinal of a founding node that was declared dead also gets a new ID.
    pods.delete(2, with_claim=True)
    pods.pods[0].execute("replicad", "layout", "dead", "3", "--wait")
    pods.start(2)
    pods.expect(1, 2, 103, 4, 105)
    for pod in pods.pods.values():
        os.kill(pod.pid, 9)


def run_compose(network: Network, work: Path) -> None:
    file = ROOT / "deploy/container/compose.yaml"
    services = json.loads(run("docker-compose", "-f", file, "config", "--format=json"))["services"]

    def start(name: str) -> Container:
        service = services[name]
        command = (service.get("entrypoint") or ENTRYPOINT) + (service.get("command") or CMD)
        mounts = []
        for mount in service["volumes"]:
            source = volume(work / mount["source"]) / mount.get("volume", {}).get("subpath", "")
            mounts.append((source, mount["target"], mount.get("read_only", False)))
        directory = service.get("working_dir", WORKDIR)
        return Container(network, name, command, mounts, service.get("environment"), directory)

    for _ in ["the first start", "a later start"]:
        init = start("init")
        assert init.process.wait() == 0, init.log.read_text()
        nodes = {name: start(name) for name in services if name != "init"}
        for name, node in nodes.items():
            _, *check = services[name]["healthcheck"]["test"]
            until(f"{name} is healthy", lambda node=node, check=check: node.execute(*check))
            until(f"{name} is ready", lambda node=node: node.status_of(7201, "/ready") == 200)
        if not nodes["node-1"].execute("replicad", "dump"):
            assert "wrote the cluster" in init.log.read_text(), "a restart has lost the data"
            nodes["node-1"].execute("replicad", "load", "--format", "tsv", "-", stdin=ROWS)
        assert nodes["node-3"].execute("replicad", "dump") == ROWS
        for node in nodes.values():
            node.stop()
    print("the compose services have formed a cluster, and have kept its data")


work = private_directory()
network = Network(work)
run(REPLICAD, *shlex.split(documented("replicad init --shared"))[1:], cwd=work)
try:
    validate_with_an_api_server(work)
    run_stateful_set(network, work)
    run_compose(network, work)
except AssertionError:
    for log in sorted(work.glob("*.log")):
        print(f"--- {log.name}", *log.read_text().splitlines()[-15:], sep="\n")
    raise
