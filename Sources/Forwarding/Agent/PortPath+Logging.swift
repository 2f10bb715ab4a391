// SPDX-License-Identifier: Apache-2.0
import Log
import Topology

extension PortPath {
    /// The log fields `tenant` and `port`, added to others.
    package func logFields(_ others: Logger.Metadata = [:]) -> Logger.Metadata {
        others.merging(["tenant": "\(device.tenant)", "port": "\(self)"]) { $1 }
    }
}
