// SPDX-License-Identifier: Apache-2.0
import Answers
import Topology
import Wire

/// Health checks would fill the lists of flows and connections. They come from the addresses of routers' monitor ports.
extension String {
    var namesHealthCheck: Bool {
        let words = split { " ,=[]".contains($0) }
        return words.contains { PortPath($0)?.isMonitor == true }
            || Port.monitorSources.map(\.address.description).contains { address in
                words.contains { $0 == address || $0.hasPrefix(address + ":") }
            }
    }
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
