"""Runs the queries of the dashboard and of the alerts on a Prometheus that scrapes a cluster."""

import json
import re
import subprocess
import urllib.parse

import yaml

from support import REPLICAD, ROOT, get, private_directory, run, until

work = private_directory()
run(REPLICAD, "init", "localhost", "localhost", "localhost", "--out", work / "c")
for node in "123":
    start = [REPLICAD, "start", "--config", work / f"c/node-{node}/node.toml", "--bootstrap"]
    subprocess.Popen(start, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
config = ["--config", str(work / "c/node-1/node.toml")]
until("the cluster serves", lambda: run(REPLICAD, "verify", *config))
run(REPLICAD, "load", "--format", "commands", "-", *config, stdin="SET a 1\n")
wrong_type = [REPLICAD, "load", "--format", "commands", "-", *config]
assert subprocess.run(wrong_type, input=b"SADD a 1\n", capture_output=True).returncode == 1

targets = [{"targets": [f"127.0.0.1:720{node}" for node in "123"]}]
job = {"job_name": "replicad", "scrape_interval": "1s", "static_configs": targets}
(work / "prometheus.yml").write_text(yaml.safe_dump({"scrape_configs": [job]}))
flags = [f"--config.file={work}/prometheus.yml", f"--storage.tsdb.path={work}/tsdb"]
flags += ["--web.listen-address=127.0.0.1:9090", "--log.level=error"]
subprocess.Popen(["prometheus", *flags])


def until_data(query: str) -> None:
    def has_data() -> object:
        status, body = get("http://127.0.0.1:9090/api/v1/query?query=" + urllib.parse.quote(query))
        assert status == 200, f"{query}: {body}"
        return json.loads(body)["data"]["result"]

    until(f"{query} has data", has_data)


panels = json.loads((ROOT / "deploy/monitoring/dashboard.json").read_text())["panels"]
queries = [target["expr"] for panel in panels for target in panel["targets"]]
for query in queries:
    until_data(query.replace("$instance", ".*").replace("$__rate_interval", "1m"))

rules = yaml.safe_load((ROOT / "deploy/monitoring/alerts.yml").read_text())["groups"][0]["rules"]
for rule in rules:
    for metric in re.findall(r"replicad_\w+", rule["expr"]):
        until_data(metric)
    page, section = rule["annotations"]["runbook"].split("#")
    text = (ROOT / "docs/server" / page).read_text()
    headings = re.findall(r"^#+ (.*)", text.lower(), re.MULTILINE)
    assert section.replace("-", " ") in headings, rule["alert"]
assert queries and rules
print(f"{len(queries)} dashboard queries and the metrics of {len(rules)} alerts have data")
