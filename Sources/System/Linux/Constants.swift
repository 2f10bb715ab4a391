// SPDX-License-Identifier: Apache-2.0

/// Constants of Linux headers that Swift's import of glibc leaves out.
package enum LinuxConstant {
    /// `SOCK_CLOEXEC`.
    package static let closeOnExec: Int32 = 0o2000000
    /// `SOCK_NONBLOCK`.
    package static let nonBlocking: Int32 = 0o4000
    /// `SO_SNDBUFFORCE`.
    package static let forceSendBuffer: Int32 = 32
    /// `SO_RCVBUFFORCE`.
    package static let forceReceiveBuffer: Int32 = 33
    /// `SOL_NETLINK`.
    package static let netlinkLevel: Int32 = 270
    /// `NETLINK_ADD_MEMBERSHIP`.
    package static let netlinkAddMembership: Int32 = 1
    /// `NETLINK_CAP_ACK`: acknowledgements do not repeat the request.
    package static let netlinkCapAck: Int32 = 10
    /// `NETLINK_EXT_ACK`: refusals have a reason in words.
    package static let netlinkExtAck: Int32 = 11
    /// `IPPROTO_IPV6`.
    package static let ipv6Level: Int32 = 41
    /// `IPV6_V6ONLY`.
    package static let ipv6Only: Int32 = 26
}
