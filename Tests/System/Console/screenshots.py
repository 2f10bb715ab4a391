# SPDX-License-Identifier: Apache-2.0
"""Pictures of the console.

    screenshots.py BINARY                       the one in README.md
    screenshots.py BINARY FOLDER [CLUSTER...]   each view in both themes and two widths, of `empty`, `shop`, `largest` or a manifest
"""

import itertools
import subprocess
import sys
from pathlib import Path

import tiers
from stage import EMPTY, SHOP, Stage, click, fill, largest, settle, visit

TRACE = "map?from=acme/office/desk&to=acme/db/sql1&service=tcp+5432"
VIEWS = {view: view for view in ("overview", "map", "servicemap", "workloads", "services", "groups", "traffic", "history", "edit")}
FURTHER = {
    "shop": {
        "trace": TRACE,
        "port": "map?kind=port&name=acme/db/sql1",
        "rules": "map?kind=port&name=acme/db/sql1&tab=Rules",
        "reach": "map?kind=port&name=acme/web/www1&tab=Reach",
        "router": "map?kind=router&name=acme/gw",
        "pool": "map?kind=pool&name=acme/www",
        "edit": "edit?tenant=acme",
    },
    "largest": {"bridge": "map?kind=bridge&name=big/net007", "edit": "edit?tenant=big"},
}
FORMS = {
    "Allow this": {},
    "New network": {"Tenant": "acme", "Name": "test", "Subnets": "10.0.7.0/24", "Router": "gw"},
    "Add rule": {"Security group": "acme/db", "Direction": "out", "Ports": "443"},
}
FURTHER["shop"] |= dict.fromkeys(FORMS, TRACE)


def gallery(lab, cluster, folder):
    lab.up({"empty": EMPTY, "shop": SHOP, "largest": SHOP}.get(cluster) or Path(cluster).read_text())
    if cluster == "largest":
        lab.ask("apply", "-", text=largest())
    if cluster in FURTHER:
        lab.start(lab.at("acme/office/desk", "ping", "-qi", "0.1", "10.0.2.21"), stdout=subprocess.DEVNULL)
    page = lab.page(lab.console())
    for name, route in (VIEWS | FURTHER.get(cluster, {})).items():
        for width, theme in itertools.product((1440, 420), ("light", "dark")):
            page.set_viewport_size({"width": width, "height": 900})
            page.emulate_media(color_scheme=theme)
            visit(page, route)
            if (cluster, name) == ("shop", "edit"):
                page.get_by_label("Manifest").fill(page.get_by_label("Manifest").input_value().replace("5432", "3306"))
                settle(page)
            if name in FORMS:
                click(page, name)
                fill(page, FORMS[name])
            page.screenshot(path=f"{folder}/{Path(cluster).stem}-{name}-{width}-{theme}.png")
            if name in FORMS:
                click(page, "Close")
    assert not lab.errors, lab.errors


if sys.argv[2:]:
    for chosen in sys.argv[3:] or ("empty", "shop", "largest"):
        with Stage(Path(chosen).stem) as stage:
            gallery(stage, chosen, sys.argv[2])
else:
    with Stage("shop") as stage:
        stage.up(EMPTY)
        tiers.start(stage, tiers.SHOP, 3, tiers.FORBIDDEN)
        front = stage.page(stage.console(), device_scale_factor=2)
        front.set_viewport_size({"width": 1360, "height": 760})
        visit(front, "servicemap")
        front.wait_for_timeout(6000)
        front.screenshot(path=Path(__file__).parents[3] / "docs/console.png")
