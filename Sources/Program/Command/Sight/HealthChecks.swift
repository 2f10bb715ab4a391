// SPDX-License-Identifier: Apache-2.0
import Answers
import Topology
import Wire

/// Health checks would fill the lists of flows and connections. They come from the addresses of routers' monitor ports.
extension String {
    var namesHealthCheck: Bool {
        // By bytes, because this runs for each of 100,000 flows.
        Array(utf8).split(whereSeparator: Self.separators.contains).contains { word in
            word.reversed().starts(with: Port.monitorName.utf8.reversed())
                && PortPath(String(decoding: word, as: UTF8.self))?.isMonitor == true
                || Self.monitorSources.contains {
                    word.starts(with: $0) && [nil, UInt8(ascii: ":")].contains(word.dropFirst($0.count).first)
                }
        }
    }

    private static let separators = Array(" ,=[]".utf8)
    private static let monitorSources = Port.monitorSources.map { Array($0.address.description.utf8) }
}

extension StateAnswer {
    var withoutHealthChecks: StateAnswer {
        var answer = self
        let translated = Set((translations ?? []).filter(\.connection.namesHealthCheck).map(\.becomes))
        answer.translations?.removeAll(where: \.connection.namesHealthCheck)
        answer.connections.removeAll { translated.contains($0.connection) }
        return answer
    }
}
