// SPDX-License-Identifier: Apache-2.0
import Machines
import Topology
import Wire

/// What the translator has to tell Kubernetes.
package enum Feedback: Sendable, Equatable {
    case warning(Origin, uid: String, String)
    /// Tells which nodes announce the addresses of a LoadBalancer Service.
    case announcement(Origin, uid: String, String)
    /// The status of a LoadBalancer Service.
    case addresses(ResourceName, uid: String, [IPAddress])
}

/// One transaction.
package struct Batch: Sendable {
    package internal(set) var edit: TopologyEdit
    /// False if it only isolates existing pods or replaces endpoints, which no quota may prevent.
    package internal(set) var countsAgainstQuotas = false
    /// Its units, with the parts of each that have no effect. `nil` stands for the cluster as a whole.
    var units: [Translator.Unit: [Origin?: String]] = [:]
    /// A group with many members takes several transactions to delete.
    var unfinished: Set<Translator.Unit> = []
    /// Made once for all new pods, because it reads the whole bridge.
    var freeAddresses: AddressPool?
}

extension Translator {
    /// The problems that only an operator can solve, in order.
    package var alarms: [String] { Set(clusterProblems.values).sorted() }

    package var hasWork: Bool { !nextUnits.isEmpty }

    package mutating func takeFeedback() -> [Feedback] { exchange(&feedback, with: []) }

    /// While this holds, pass in only Services and their slices, and don't retry. Churn in an early stage would starve later ones.
    package var isAmidStages: Bool { currentStage != nil }

    private var currentStage: Int? {
        let newPods = Unit.newPod(ResourceName("", "")).stage
        return (0..<Unit.serviceStage).first { !pending[$0].isEmpty && (isCurrent || $0 != newPods) }
    }

    private var nextUnits: [Unit] {
        let stage = currentStage
        let services = pending[Unit.serviceStage].prefix(stage == nil ? batchSize : batchSize / 2)
        return (stage.map { pending[$0].prefix(batchSize - services.count).sorted() } ?? []) + services.sorted()
    }

    /// - Parameter current: the observed topology, or a later one.
    package func plan(in current: Topology) -> Batch {
        var batch = Batch(edit: TopologyEdit(current))
        for unit in nextUnits {
            let before = batch.edit
            do { batch.units[unit] = try translate(unit, &batch) } catch {
                batch.edit = before
                batch.units[unit] = [origin(of: unit): "\(error)"]
            }
        }
        return batch
    }

    /// After a refusal, batches shrink until the unit at fault stands alone. If the outcome is unknown, plan again instead.
    package mutating func finish(_ batch: Batch, refusal: String? = nil) {
        if refusal != nil, batch.units.count > 1 { return batchSize = batch.units.count / 2 }
        batchSize = min(batchSize * 2, Self.maxBatchSize)
        for (unit, found) in batch.units.sorted(by: { $0.key < $1.key }) {
            if unit.canFailClosed, let reason = refusal ?? found[nil], refusals[unit] == nil {
                refusals[unit] = reason
                continue
            }
            if refusal == nil, batch.unfinished.contains(unit) { continue }
            pending[unit.stage].remove(unit)
            report(refusal.map { [origin(of: unit): $0] } ?? found, of: unit)
        }
    }

    private func origin(of unit: Unit) -> Origin? {
        switch unit {
        case .pod(let name), .newPod(let name): inventory.pod(name).map { _ in Origin(.pod, name) }
        case .service(let name): inventory.services[name].map { _ in Origin(.service, name) }
        default: nil
        }
    }

    private mutating func report(_ found: [Origin?: String], of unit: Unit) {
        let known = problems[unit]
        problems[unit] = found.isEmpty ? nil : found
        clusterProblems[unit] = found[nil]
        if found.isEmpty { refusals[unit] = nil }
        for case (let origin?, let text) in found where known?[origin] != text {
            let uid =
                switch origin.kind {
                case .pod: inventory.pod(origin.name)?.uid
                case .service: inventory.services[origin.name]?.uid
                case .clusterPolicy: inventory.clusterPolicies[origin.name.name]?.uid
                default: inventory.policies[origin.name.namespace]?[origin.name.name]?.uid
                }
            if let uid { feedback.append(.warning(origin, uid: uid, text)) }
        }
    }
}

extension Translator.Unit {
    fileprivate var canFailClosed: Bool {
        switch self {
        case .tiers, .namespace, .service: true
        default: false
        }
    }
}
