// SPDX-License-Identifier: Apache-2.0
import Diagnosis
import FoundationEssentials
import Wire

/// Probes, texts of the kernel and of other hosts, and the facts that another doctor sends.
func fuzzDoctor(_ bytes: [UInt8]) {
    for carrier in Carrier.allCases {
        _ = Probe.read(bytes, ipProtocol: carrier.ipProtocol, .ipv4)
        _ = Probe.read(bytes, ipProtocol: carrier.ipProtocol, .ipv6)
    }
    let text = String(decoding: bytes, as: UTF8.self)
    _ = HostTexts.inodes(atPort: 7420, isTCP: true, in: text)
    _ = HostTexts.seconds(ofHTTPDate: text)
    _ = Redaction().hide(in: text)
    if let hosts = try? JSONDecoder().decode([HostFacts].self, from: Data(bytes)) {
        _ = DoctorReport(judging: Examination(hosts: hosts))
    }
}
