// SPDX-License-Identifier: Apache-2.0
import Linux
import Store
import Synchronization

/// The threads that answer node questions. Answers wait for packet threads and for the agent's lock. Swift's pool has
/// one thread for each core, so a few such waits there would stop the whole API.
package final class ReportThreads: Sendable {
    /// Each lane has a thread, so that long lists delay neither the status nor monitoring.
    package enum Lane: String, CaseIterable, Sendable {
        case status
        case metrics
        case details
        /// Searches for operators.
        case search
        /// Searches for tenants and viewers, and those of the node itself.
        case shared
        /// The map and its tables, which must not wait for searches.
        case lists
    }

    /// Questions in one lane, the one being answered included. More are refused.
    package static let mostInLane = 256
    /// Searches of one tenant, or of all viewers.
    private static let mostOfRole = 16

    private let threads: [Lane: FairThread]
    private struct Load {
        var questions: [Lane: Int] = [:]
        var searches: [AccessRole?: Int] = [:]
        var refused: UInt64 = 0
        var isClosed = false
    }
    private let load = Mutex(Load())

    package init() throws {
        threads = Dictionary(uniqueKeysWithValues: try Lane.allCases.map { ($0, try FairThread("sel-\($0)")) })
    }

    /// Questions that were refused because their lane was full.
    package var refused: UInt64 { load.withLock { $0.refused } }

    /// - Parameter owner: see ``FairThread``.
    /// - Throws: ``StoreRefusal`` if the lane is full or closed, or the error of `job`.
    package func run<Value: Sendable>(
        on lane: Lane, for owner: String? = nil, _ job: @escaping @Sendable () throws -> Value
    ) async throws -> Value {
        let isAdmitted = load.withLock { load in
            guard load.questions[lane, default: 0] < Self.mostInLane else {
                load.refused &+= 1
                return false
            }
            load.questions[lane, default: 0] += 1
            return true
        }
        guard isAdmitted, let thread = threads[lane] else { throw StoreRefusal.busy }
        defer { load.withLock { $0.questions[lane, default: 0] -= 1 } }
        return try await thread.run(for: owner) { [self] in
            if load.withLock({ $0.isClosed }) { throw StoreRefusal.stopped("it is shutting down") }
            return try job()
        }
    }

    /// Runs a job that may take seconds. Without a lane, nobody else delays those of operators.
    func search<Value: Sendable>(
        for role: AccessRole?, on lane: Lane? = nil, _ job: @escaping @Sendable () throws -> Value
    ) async throws
        -> Value
    {
        if role == .operator { return try await run(on: lane ?? .search, job) }
        let count = load.withLock { load in
            load.searches[role, default: 0] += 1
            return load.searches[role] ?? 0
        }
        defer { load.withLock { $0.searches[role] = $0.searches[role].flatMap { $0 > 1 ? $0 - 1 : nil } } }
        guard count <= Self.mostOfRole else { throw StoreRefusal.busy }
        return try await run(on: lane ?? .shared, for: role?.description ?? "", job)
    }

    /// Refuses all questions that haven't begun, and waits for the others. Call it before the packet threads end.
    package func close() async {
        load.withLock { $0.isClosed = true }
        for thread in threads.values { try? await thread.run(for: nil) {} }
    }
}
