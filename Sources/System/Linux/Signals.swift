// SPDX-License-Identifier: Apache-2.0
import CLinux
import Glibc

/// Receives SIGTERM, SIGINT, SIGHUP and SIGCHLD, whichever thread of this process they reach.
package enum Signals {
    /// Catches these signals from now on, and ignores SIGPIPE. Call it once in a process.
    package static func startCatching() throws(SystemError) {
        try SystemError.check(cl_catch_signals(), "catch signals")
    }

    /// Waits for the next signal and returns its number. Several of a kind that arrive together may be reported as one.
    package static func next() -> Int32 { cl_wait_signal() }
}
