// SPDX-License-Identifier: Apache-2.0
import Topology

/// Vendor classes in answers to firmware that boots over the network (RFC 4578, 5970).
///
/// PXE clients take the boot file and its server from an answer without a vendor class. "PXEClient" would make them ask a boot
/// server on port 4011 for the file, which bridges aren't. UEFI's HTTP clients use a URL only if the answer has "HTTPClient".
enum NetworkBoot {
    private static let http = Array("HTTPClient".utf8)

    /// Option 60 for a DHCP client that sent its own; `nil` if there should be none.
    static func vendorClass(for client: [UInt8]?, _ subnet: DHCPSubnet) -> [UInt8]? {
        guard let client, client.starts(with: http), let file = subnet.bootFile?.lowercased(),
            file.hasPrefix("http://") || file.hasPrefix("https://")
        else { return nil }
        return http
    }

    /// Option 16 for a DHCPv6 client that sent its own: an enterprise number, then each class with its length (RFC 8415
    /// section 21.16).
    static func vendorClassV6(for client: [UInt8]?, _ subnet: DHCPSubnet) -> [UInt8]? {
        guard let client, client.count > 6, let found = vendorClass(for: Array(client[6...]), subnet) else {
            return nil
        }
        return client[..<4] + [0, UInt8(found.count)] + found
    }
}
