// SPDX-License-Identifier: Apache-2.0
import Consensus
import Log
import Topology

extension Replica {
    /// Objects of one change that get a line each.
    private static let maxLoggedObjects = 32

    /// Logs the names of what an entry changed. Values may be secret.
    func logApplied(_ entry: Applied) {
        let index = entry.position.index
        if case .failed(let failure, let problems) = entry.outcome {
            let object = problems.first?.object ?? ""
            return log.debug(
                "change rejected", metadata: ["index": "\(index)", "reason": "\(failure)", "object": "\(object)"])
        }
        log.debug("entry applied", metadata: ["index": "\(index)", "objects": "\(entry.objects.count)"])
        for change in entry.objects.prefix(Self.maxLoggedObjects) {
            var fields: Logger.Metadata = [
                "revision": "\(index)", "kind": "\(change.key.kind.name)", "object": "\(change.key.name)",
            ]
            fields["tenant"] = change.key.tenant.map { "\($0)" }
            let action = change.object == nil ? "deleted" : change.created == index ? "created" : "updated"
            log.debug("object \(action)", metadata: fields)
        }
    }
}
