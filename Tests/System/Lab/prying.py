# SPDX-License-Identifier: Apache-2.0
"""Searches the routes that show traffic for an answer that tells of tenant `veiled` in sight.sh.   prying.py NODE CA KEY

The rule: no answer has a name or inner address of that tenant unless the question had it, and then the answer is like that for a
tenant that doesn't exist.
"""
import http.client
import json
import os
import random
import ssl
import sys
import time
from pathlib import Path
from urllib.parse import urlencode

SEED = int(os.environ.get("SELVAGE_SEED", time.time()))
TWINS = {"veiled": "absent", "box": "bag", "172.29.": "172.28."}
NAMES = ["vm1", "sql1", "acme", "acme/gw", "acme/gw/db", "provider/net", "veiled", "/veiled", "veiled/r", "veiled/in", "veiled/in/box", "box"]
ADDRESSES = ["172.29.1.5", "172.29.0.0/16", "203.0.113.22", "203.0.113.12", "0.0.0.0/0"]
WORDS = [*NAMES, *ADDRESSES, "", "outside", "udp", "7", "drop", "group veiled/shut"]

node, authorities, key = sys.argv[1:]
connection = http.client.HTTPSConnection(node, 7421, context=ssl.create_default_context(cafile=authorities))
chance = random.Random(SEED)


def ask(path):
    connection.request("GET", path, headers={"Authorization": f"Bearer {Path(key).read_text().strip()}"})
    answer = connection.getresponse()
    return answer.status, answer.read().decode(errors="replace")


def value(parameter):
    schema = parameter["schema"]
    usual = {"port": ["vm1", "sql1"], "tenant": ["acme"], "packet": ADDRESSES}.get(parameter["name"], WORDS)
    typed = {"boolean": ["true", "false"], "integer": [1, 300]}.get(schema.get("type"))
    return chance.choice(schema.get("enum") or typed or chance.choice([usual, WORDS]))


def outline(status, text):
    body = json.loads(text)
    return status, len(body.get("items", []) if isinstance(body, dict) else body)


paths = {path: verbs["get"] for path, verbs in json.loads(ask("/v1/openapi.json")[1])["paths"].items() if "get" in verbs}
for path, route in paths.items():
    if "insight" not in route["tags"] and path != "/v1/node/trace":
        continue
    statuses = set()
    for _ in range(150):
        query = {one["name"]: value(one) for one in route.get("parameters", []) if one["name"] in ("port", "packet") or chance.random() < 0.5}
        if path == "/v1/capture":
            # Each one that is allowed takes a second.
            query = {"port": chance.choice(NAMES[5:]) if statuses else "sql1", "seconds": 1}
        elif path == "/v1/suggest":
            # The reply comes when this time is over.
            query["seconds"] = 1
        question = twin = f"{path}?{urlencode(query)}"
        status, text = ask(question)
        statuses.add(status)
        story = f"SELVAGE_SEED={SEED}: {question}: {status} {text[:2000]}"
        assert status != 500 and all(word in question for word in TWINS if word in text), story
        for word, other in TWINS.items():
            twin = twin.replace(word, other)
        assert twin == question or outline(status, text) == outline(*ask(twin)), story
    assert 200 in statuses, f"{path} was never answered"
