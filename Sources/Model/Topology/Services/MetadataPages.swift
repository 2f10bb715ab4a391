// SPDX-License-Identifier: Apache-2.0
import Fields

/// The pages of one machine's metadata, in the layouts that cloud-init calls NoCloud, OpenStack and EC2.
package struct MetadataPages {
    private let id: String
    private let hostname: String
    private let metadata: Metadata

    package init(of port: Port, in topology: Topology) {
        // cloud-init sets a machine up again when its id changes.
        id = port.uuid ?? "i-" + shortHash(port.guest?.id ?? port.originalPath, 15)
        metadata = topology.metadata(of: port)
        hostname = metadata.hostname ?? ""
    }

    package func response(to request: MetadataRequest) -> [UInt8] {
        if let refusal = request.refusal { return refusal }
        // EC2's clients ask for a token by PUT, and do without one after a 404.
        guard let page = page(request.target.prefix { $0 != "?" }.split(separator: "/")) else {
            return MetadataRequest.head("404 Not Found")
        }
        let found = MetadataRequest.head("200 OK", length: page.utf8.count)
        return request.method == "GET"
            ? found + page.utf8 : request.method == "HEAD" ? found : MetadataRequest.head("501 Not Implemented")
    }

    private func page(_ path: [Substring]) -> String? {
        guard let first = path.first else { return "2009-04-04\nlatest" }
        let rest = path.dropFirst().joined(separator: "/")
        switch first {
        case "openstack": return openStackPage(rest)
        case "2009-04-04", "latest": return ec2Page(rest)
        default: return rest.isEmpty ? noCloudPage(first) : nil
        }
    }

    private func noCloudPage(_ name: Substring) -> String? {
        switch name {
        case "meta-data":
            Self.json([
                "instance-id": .string(id), "local-hostname": .string(hostname),
                "public-keys": .array(metadata.sshKeys.map(Value.string)),
            ])
        case "user-data": metadata.userData ?? ""
        // cloud-init would ask again and again for a page that is missing.
        case "vendor-data", "network-config": ""
        default: nil
        }
    }

    private func openStackPage(_ path: String) -> String? {
        switch path {
        case "": return "latest"
        case "latest/user_data": return metadata.userData
        case "latest/meta_data.json":
            let keys = metadata.sshKeys.enumerated().map { Value.Member("key\($0)", .string($1)) }
            return Self.json([
                "uuid": .string(id), "name": .string(hostname), "hostname": .string(hostname),
                "public_keys": Value(.object(keys)),
            ])
        default: return nil
        }
    }

    private func ec2Page(_ path: String) -> String? {
        let keys = metadata.sshKeys
        switch path {
        case "user-data": return metadata.userData
        case "meta-data": return "instance-id\nhostname\nlocal-hostname" + (keys.isEmpty ? "" : "\npublic-keys/")
        case "meta-data/instance-id": return id
        case "meta-data/hostname", "meta-data/local-hostname": return hostname
        case "meta-data/public-keys": return keys.indices.map { "\($0)=key\($0)" }.joined(separator: "\n")
        default: return keys.indices.first { path == "meta-data/public-keys/\($0)/openssh-key" }.map { keys[$0] }
        }
    }

    private static func json(_ value: Value) -> String { String(decoding: value.json, as: UTF8.self) }
}
