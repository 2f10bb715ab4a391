#!/usr/bin/python3
"""The alert rules and the dashboard, against a Prometheus that scrapes a lab as the manual says.   monitoring.py BINARY"""
import json
import os
import re
import subprocess
import sys

import yaml

from checks import check, finish
from cluster import Cluster, wait_for
from servers import ROOT, blocks, isolate, page

isolate()
work = os.environ["SELVAGE_ISOLATED"]
selvage = Cluster(os.path.abspath(sys.argv[1]), work).run
check("each alert fires, and only on trouble", subprocess.call(["promtool", "test", "rules", f"{ROOT}/Tests/System/Cluster/alerts.test.yml"]) == 0)

selvage("lab", "up", f"{ROOT}/Tests/Compatibility/Surface/lab.yaml")
selvage("cluster", "certs", "--issue", "reader", "--out", work)
with open(f"{work}/selvage.key", "w") as file:
    file.write(selvage("cluster", "keys", "create", "prometheus"))
settings = yaml.safe_load(dict(blocks(page("docs/how-to/monitoring.md")))["yaml"].replace("/etc/prometheus", work))
targets = [node["apiAddress"] for node in json.loads(selvage("cluster", "list", "--json"))]
settings["scrape_configs"][0].update(static_configs=[{"targets": targets}], scrape_interval="1s")
with open(f"{work}/prometheus.yml", "w") as file:
    yaml.dump(settings, file)
on_host = ["lab", "exec", "h1", "--"]
subprocess.Popen([sys.argv[1], *on_host, "prometheus", f"--config.file={work}/prometheus.yml", f"--storage.tsdb.path={work}/data",
                  "--web.listen-address=127.0.0.1:9090", "--log.level=error"])


def has_data(query):
    query = query.replace("$instance", ".*").replace("$__rate_interval", "1m")
    ask = lambda: selvage(*on_host, "curl", "-sf", "--noproxy", "*", "--data-urlencode", f"query={query}", "http://127.0.0.1:9090/api/v1/query")
    return wait_for(lambda: json.loads(ask())["data"]["result"], 60, f"data for {query}")


for panel in json.loads(page("cluster-examples/monitoring/dashboard.json"))["panels"]:
    check(f"the panel \"{panel['title']}\" has data", has_data(panel["targets"][0]["expr"]))
check("all metrics of the alerts exist", all(map(has_data, re.findall(r"selvage_\w+", page("cluster-examples/monitoring/alerts.yml")))))
for target in targets:
    text = selvage(*on_host, "curl", "-sf", "--noproxy", "*", "--cacert", f"{work}/authorities.pem", "--cert", f"{work}/reader.crt",
                   "--key", f"{work}/reader.key", f"https://{target}/metrics")
    series = [line.rpartition(" ")[0] for line in text.splitlines() if not line.startswith("#")]
    check(f"no line comes twice from {target}", len(series) == len(set(series)) > 100)
selvage("lab", "down")
finish()
