// SPDX-License-Identifier: Apache-2.0

/// All pools. The indexes spare each topology change a walk over thousands of them.
package struct PoolTable: IndexedTable {
    package private(set) var all = NamedTable<Pool>()
    /// The pools with ``Pool/followsWorkloads``.
    package private(set) var following = NamedTable<Pool>()
    /// In a resolved topology, the pools whose selectors have found members.
    package private(set) var selecting = NamedTable<Pool>()
    package private(set) var monitored = NamedTable<Pool>()
    package private(set) var persistent = NamedTable<Pool>()

    package subscript(_ path: DevicePath) -> Pool? {
        get { all[path] }
        set {
            all[path] = newValue
            following[path] = newValue?.followsWorkloads == true ? newValue : nil
            selecting[path] = newValue?.members.last?.selected != nil ? newValue : nil
            monitored[path] = newValue?.monitor != nil ? newValue : nil
            persistent[path] = newValue?.persistence != nil ? newValue : nil
        }
    }
}
