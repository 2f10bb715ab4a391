// SPDX-License-Identifier: Apache-2.0
import Endpoints
import Log

extension Caller {
    /// Logs an action of this caller.
    ///
    /// - Parameter action: in the passive voice, such as "key ci was deleted".
    package func audit(_ action: String, _ fields: Logger.Metadata = [:]) {
        Log.audit.info("\(action) by \(author)", metadata: fields.merging(["caller": "\(name)"]) { $1 })
    }
}
