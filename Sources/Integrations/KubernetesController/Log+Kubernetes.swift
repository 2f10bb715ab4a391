// SPDX-License-Identifier: Apache-2.0
import Log

extension Log {
    package static let kubernetes = output.logger("kubernetes")
}
