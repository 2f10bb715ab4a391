// SPDX-License-Identifier: Apache-2.0
import Topology

/// The rules for applying entries that depend on the command format. A log may begin in any released format, and every node
/// must get the same state from it, so these rules never change.
extension ClusterState {
    /// Whether a joining node must support the cluster's format. Logs in the base format hold nodes that don't.
    var checksFormatOfJoiningNodes: Bool { format > Transaction.baseFormat }

    /// Whether changes are added to the history.
    var keepsHistory: Bool { format >= ChangeLog.format }

    /// Whether the history tells a tenant's changes from automatic ones.
    var marksTenantChanges: Bool { format >= Transaction.tenantPinFormat }

    /// Whether long remedies are shortened before a refusal is stored.
    var shortensRemedies: Bool { format >= Transaction.tenantPinFormat }

    /// Whether a join is refused if it has the ID of a node that has started.
    var protectsStartedNodes: Bool { format >= Transaction.reusableTokenFormat }

    /// Whether the history stores only the difference of an updated address group.
    var storesDifferences: Bool { format >= ObjectChange.differencesFormat }

    /// The highest tunnel key that an object can get.
    var lastTunnelKey: UInt32 { TunnelKeys.last(inFormat: format) }
}
