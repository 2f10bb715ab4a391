// SPDX-License-Identifier: Apache-2.0

/// Memory limits of the HTTP client.
package enum ClientLimits {
    /// The default for a body that is read into memory, and the limit for one event of a watch.
    package static let bodyBytes = 256 << 20
    /// For a body from a server whose certificate isn't verified.
    package static let unverifiedBodyBytes = 1 << 20
    /// The client stops reading from the socket when this many chunks of up to 64 KiB wait for the consumer.
    static let bufferedChunks = 16
}
