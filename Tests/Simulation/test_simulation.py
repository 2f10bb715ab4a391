"""Simulated clusters with faults. A failure prints the command that replays its seed."""

import os

from harness.processes import WHEN_IDLE, run
from harness.settings import SEED, SIMULATOR, by_depth
from pytest import mark, param

pytestmark = [mark.sim, mark.background]
SEEDS = int(os.environ.get("SEEDS", by_depth(500, 20_000)))
FLOW_SEEDS = int(os.environ.get("FLOW_SEEDS", by_depth(30, 1000)))
SHORT_RUNS = {"raft": 100, "flows": 4, "keys": 50, "tracking": 4}
ALL_RUNS = {"raft": SEEDS, "flows": FLOW_SEEDS, "keys": SEEDS, "tracking": by_depth(1, 2) * FLOW_SEEDS}
MUTANT_RUNS = {"raft": 20_000, "flows": 1000, "keys": 1000, "tracking": 100}


def simulate(model, *options):
    return run(*WHEN_IDLE, SIMULATOR, *([] if model == "raft" else [f"--{model}"]), *options)


def search(model, first, seeds):
    simulate(model, "--from", first, "--seeds", seeds)


@mark.quick
@mark.parametrize("model", SHORT_RUNS)
def test_first_seeds(model):
    search(model, SEED, SHORT_RUNS[model])


@mark.parametrize("model", ALL_RUNS)
def test_further_seeds(model):
    search(model, SEED + SHORT_RUNS[model], max(1, ALL_RUNS[model] - SHORT_RUNS[model]))


@mark.parametrize("mode", ["--dense", "--edges", "--stalls"])
def test_tracking_mode(mode):
    simulate("tracking", mode, "--from", by_depth(1, SEED), "--seeds", by_depth(10, FLOW_SEEDS // 2))


@mark.parametrize("options, seed", [
    param([], 206, id="a-syn-ack-is-not-reset-before-gossip-resumes"),
    param(["--edges"], 8, id="a-revalidated-flow-sends-no-reply-without-its-nat"),
    param(["--edges"], 12, id="a-young-sessions-reply-waits-for-its-suspected-edge"),
    param(["--edges"], 35, id="a-young-connection-keeps-its-lent-port-at-another-uplink"),
])
def test_stall_seed(options, seed):
    simulate("tracking", "--stalls", *options, "--from", seed, "--seeds", 1)


@mark.long
@mark.xfail(strict=True, reason="when a silent gateway's connections move, the state of an earlier one with the same ports can win")
def test_stalls_beside_changing_edges():
    simulate("tracking", "--stalls", "--edges", "--from", SEED, "--seeds", 200)


@mark.long
@mark.parametrize("seed", [1220, 1465])
def test_a_udp_session_is_not_taken_for_an_earlier_one(seed):
    simulate("tracking", "--dense", "--from", seed, "--seeds", 1)


@mark.long
@mark.parametrize("seed", [
    param(20, id="an-icmp-error-at-another-edge-gets-all-rows"),
    param(47, id="a-fin-at-another-edge-keeps-the-servers-tuple"),
    param(245, id="an-unconfirmed-reply-answers-a-fragmented-request"),
    param(360, id="an-icmp-error-passes-after-a-hand-over"),
    param(12, id="an-icmp-error-at-another-edge-ignores-the-rows-of-a-predecessor"),
    param(155, id="a-servers-icmp-error-ignores-the-record-of-a-predecessor"),
    param(149, id="a-handshake-counts-although-another-connection-renews-one-row"),
    param(174, id="a-syn-replaces-the-reservation-of-a-predecessor"),
    param(234, id="a-fin-at-another-edge-waits-for-the-record-of-its-hand-over"),
    param(362, id="a-flush-restores-no-reservation-of-a-collided-request"),
    param(412, id="a-moved-connection-is-not-reset-for-an-ended-predecessor"),
    param(54, id="a-moved-session-is-not-taken-for-the-twin-that-a-nat-made"),
    param(92, id="an-icmp-error-passes-while-the-owning-edge-moves"),
    param(210, id="a-handshake-completes-at-another-edge"),
    param(220, id="a-servers-icmp-error-ignores-the-reservation-of-a-predecessor"),
    param(304, id="a-young-connections-reply-reveals-a-flush"),
    param(422, id="a-reply-outlasts-the-unanswered-entry-of-a-moved-session"),
    param(487, id="an-icmp-error-hands-no-connection-over"),
    param(29, id="a-crash-during-the-handshake-of-a-successor-at-another-edge"),
    param(43, id="a-flush-at-the-server-during-the-handshake-of-a-successor"),
    param(552, id="an-icmp-error-ignores-the-closed-entry-of-a-predecessor"),
    param(610, id="a-session-that-began-in-fragments-has-a-complete-record"),
    param(697, id="a-fragmented-reply-waits-for-the-rows-of-its-hand-over"),
    param(770, id="a-restart-restores-no-closed-predecessor"),
    param(821, id="a-moved-request-renews-no-rows-of-a-predecessor"),
    param(968, id="a-reopened-connection-gets-the-snat-address-of-its-uplink"),
    param(370, id="a-syn-removes-a-closed-predecessor-at-another-uplink-of-its-host"),
    param(484, id="a-barrier-ignores-the-stale-claim-of-an-open-connection"),
    param(1071, id="a-reply-after-a-flush-ignores-a-row-that-has-missed-its-end"),
    param(1477, id="a-young-connection-moves-while-a-third-host-tracks-its-predecessor",
          marks=mark.xfail(strict=True, reason="both hosts hand over, and the predecessor can win")),
])
def test_edge_seed(seed):
    simulate("tracking", "--edges", "--from", 17989140000000 + seed, "--seeds", 1)


@mark.long
@mark.parametrize("seed", [
    param(724, id="a-flush-loses-the-end-of-a-predecessor-to-another-server"),
    param(900, id="a-restarted-hairpin-session-keeps-its-clients-address"),
])
def test_dense_seed(seed):
    simulate("tracking", "--dense", "--from", 17989140000000 + seed, "--seeds", 1)


@mark.long
@mark.xfail(strict=True, reason="known defects, named by their effects")
@mark.parametrize("options, seed", [
    param([], 17984647350603, id="an-idle-udp-session-that-only-replies-keep-alive-changes-its-port"),
    param([], 17984647351060, id="a-syn-ack-is-reset-after-a-stray-segment-with-its-tuple"),
    param(["--stalls"], 251, id="an-icmp-error-at-a-collided-tuple-is-dropped-after-a-stall"),
    param(["--stalls", "--edges"], 38, id="a-udp-reply-is-lost-while-its-row-is-on-a-silent-host"),
    param(["--edges"], 17984647350008, id="a-syn-takes-a-tuple-that-is-in-use"),
    param(["--edges"], 17989140001532, id="an-ipv6-syn-takes-a-tuple-that-is-in-use"),
    param(["--edges"], 17984647350129, id="a-connection-changes-its-source-port-at-an-uplink"),
    param(["--edges"], 17989140001907, id="a-connection-changes-its-source-port-at-an-announced-vip"),
    param(["--edges"], 17989140001900, id="a-connection-to-an-announced-vip-changes-its-server"),
    param(["--edges"], 17989140001901, id="a-reply-gets-a-vips-address-after-a-flush"),
    param(["--edges"], 17989140001969, id="a-segment-to-an-announced-vip-is-dropped"),
])
def test_failing_seed(options, seed):
    simulate("tracking", *options, "--from", seed, "--seeds", 1)


@mark.long
@mark.xfail(strict=True, reason="flows keep committing until the node notices the flush")
def test_no_connection_opens_in_a_flushed_table():
    assert "met a flushed table" not in simulate("tracking", "--from", 1, "--seeds", 300)


@mark.parametrize("model", MUTANT_RUNS)
def test_planted_bugs_are_found(model):
    simulate(model, "--mutants", "--seeds", MUTANT_RUNS[model], *by_depth([], ["--search"]))


@mark.long
def test_flows_of_64_hosts():
    simulate("flows", "--from", SEED, "--hosts", 64, "--seeds", 2)


def test_cost_of_100_hosts():
    simulate("scale", "--hosts", 100)
