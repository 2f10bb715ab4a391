// SPDX-License-Identifier: Apache-2.0

/// Scales an iteration count of a randomized test, or a bound that follows from it. Debug builds run the code under test
/// far more slowly, so they search a tenth as much as the optimized build of `make unit`.
package func scaled(_ count: Int) -> Int {
    #if DEBUG
        max(1, count / 10)
    #else
        count
    #endif
}
