// SPDX-License-Identifier: Apache-2.0
import Answers
import Client

extension ClientOptions {
    func workloads(_ filters: KeyValuePairs<String, (any CustomStringConvertible)?>) async throws
        -> TableAnswer<WorkloadAnswer>
    {
        try await value("GET", "/v1/workloads", query: given(filters) + [("fresh", "true")])
    }
}

extension OutputOptions {
    func table(_ workloads: [WorkloadAnswer]) {
        table(
            ["WORKLOAD", "HOST", "STATE", "ADDRESSES", "GROUPS"]
                + (format == .wide ? ["INTERFACE", "MAC", "OWNER"] : []),
            workloads.map { workload in
                let cells: [String?] = [
                    workload.port, workload.host, workload.state, workload.addresses.joined(separator: ", "),
                    workload.groups.joined(separator: ", "), workload.interface, workload.mac,
                    workload.origin ?? workload.owner,
                ]
                return cells.map { $0 ?? "" }.map { $0.isEmpty ? "-" : $0 }
            }, none: "no workloads")
    }
}
