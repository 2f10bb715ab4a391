#!/usr/bin/python3 -B
"""Real nodes and the real CNI plugin with a mock API server.   mocked.py BINARY [watches | forwarding]

In the environment: DATAPATH; DEDICATED_HOSTS=1, as with the chart; STEPS, the functions of mock_forwarding.py to run (all); SELVAGE_SEED and POLICY_SETS.
"""
import sys
from pathlib import Path

sys.path[1:1] = [str(Path(__file__).resolve().parents[1] / directory) for directory in (".", "Cluster")]
from harness.lan import main
from mock_forwarding import forwarding
from mock_watches import watches

main(watches, on_request=[forwarding])
