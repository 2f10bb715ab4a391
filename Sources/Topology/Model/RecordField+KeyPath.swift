// SPDX-License-Identifier: Apache-2.0
import Fields

extension RecordField {
    /// A field that is kept in a property.
    ///
    /// It stands in the module of the declarations, so that their key paths become direct accesses. A key path that is evaluated at
    /// run time copies the whole record.
    @inline(__always)
    package convenience init<T: Equatable>(
        _ name: String, _ path: WritableKeyPath<Root, T>, _ form: Form<T>, _ help: String
    ) {
        self.init(name, form, help, get: { $0[keyPath: path] }, set: { $0[keyPath: path] = $1 })
    }
}
