"""User-Mode Linux has one slow CPU, so labs get lower rates and wider bounds on time there."""

# Environment variables by script. Each script explains its own.
SETTINGS = {
    "asymmetric.sh": {"MOST": 5},
    "balance.sh": {"LEAST": 200},
    "evpn.sh": {"MOST": 400, "SLOW": 1000},
    "fabric.sh": {"EVERY": 50, "CONNECTIONS": 1, "MOST": 2500, "AGAIN": 6000, "SHORT": 1},
    "gateways.sh": {"BFD": 250, "HOLD": 9, "STILL": 1000, "QUICK": 3000, "SLOW": 4000, "EVERY": 20, "CONNECTIONS": 4},
    "migrate.sh": {"MOST": 100},
    "mirrors.sh": {"OFFERED": 6, "LIMIT": 2},
    "promises.sh": {"RATE": 8, "PROMISED": 4},
    "qos.sh": {"EGRESS": 6, "INGRESS": 4, "OFFERED": 12, "FREE": 8, "CHANGED": 9},
    "records.sh": {"LEAST": 2400},
    "segments.sh": {"MOST": 250},
    "services.sh": {"MOST": 100},
    "tracking.sh": {"FLOWS": 1000, "COUNT": 300},
    "underlay.sh": {"EVERY": 50, "CONNECTIONS": 1, "MOST": 2500},
    "vteps.sh": {"MOST": 250},
    "wander.sh": {"MOST": 200},
}


def guest_settings(script):
    return SETTINGS.get(script.path.name, {})
