// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// Configuration of BIRD 2 for an uplink.
///
/// Learned routes go into the main table of the daemon's namespace. Each has its cost in a field that the kernel doesn't use (`RTAX_CWND`).
/// The cost can't be the metric, because routes with different metrics don't replace each other. Costs are comparable between the daemons
/// of all hosts, so these need no IBGP among each other.
struct BirdConfiguration {
    /// Kernel routing table with the prefixes to announce, as blackhole routes.
    static let announcedTable: UInt32 = 94

    let plan: UplinkPlan
    /// File with the operator's own configuration.
    var snippet: String?

    init(_ plan: UplinkPlan, snippet: String?) {
        self.plan = plan
        self.snippet = snippet
    }

    /// Text of the configuration file.
    var text: String {
        var lines = [Self.costFunction]
        for family in [AddressFamily.ipv4, .ipv6] { lines += tables(family) }
        lines +=
            BirdPeers(
                peers: plan.uplink.peers, system: plan.speaker?.system, announced: "source = RTS_INHERIT",
                localEnd: { .init(address: plan.own(toward: $0), interface: DaemonNamespace.interfaceName) },
                singlePeerFamilies: plan.singlePeerFamilies, lacksIPv4Address: plan.lacksIPv4Address
            ).lines
        return BirdText.file(
            for: "uplink \(plan.path)", log: "stderr", identifier: plan.identifier, lines, snippet: snippet)
    }

    private static let costFunction = """
        # Cost of a route, comparable among all daemons of the router. It compares local preference first, then the
        # length of the AS path, then MED. At least 1, because the kernel doesn't store 0.
        function selvage_cost()
        int kept; int far; int said; int total;
        {
          kept = 100; far = 0; said = 0;
          if defined(bgp_local_pref) then kept = bgp_local_pref;
          if defined(bgp_med) then said = bgp_med;
          if defined(bgp_path) then far = bgp_path.len;
          if kept > 4095 then kept = 4095;
          if far > 127 then far = 127;
          if said > 4095 then said = 4095;
          total = (4095 - kept) * 524288 + far * 4096 + said;
          if total = 0 then total = 1;
          return total;
        }
        """

    private func tables(_ family: AddressFamily) -> [String] {
        let (name, digit) = (family.keyword, family.rawValue)
        let announcing = """
            \(name) table announced\(digit);
            protocol kernel announcing\(digit) {
              kernel table \(Self.announcedTable); learn yes; scan time 10; graceful restart yes;
              \(name) { table announced\(digit); preference 1000; import all; export none; };
            }
            protocol pipe telling\(digit) { table announced\(digit); peer table master\(digit); export all; import none; }
            """
        let learned = [
            "if source = RTS_INHERIT || source = RTS_DEVICE then reject",
            "if source = RTS_BGP then krt_cwnd = selvage_cost(); else if ! defined(krt_cwnd) then krt_cwnd = \(Routing.unknownCost)",
        ]
        let paths = Int(plan.speaker?.maxPaths ?? 8)
        return [announcing] + BirdText.kernel("learning", family, paths: paths, filter: "learned", learned)
    }
}
