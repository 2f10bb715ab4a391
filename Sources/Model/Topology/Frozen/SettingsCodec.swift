// SPDX-License-Identifier: Apache-2.0
import Wire

extension ByteWriter {
    mutating func settings(_ settings: TenantSettings) {
        text(settings.name)
        list(settings.limits.sorted { $0.key.rawValue < $1.key.rawValue }) { out, entry in
            out.text(entry.key.rawValue)
            out.number(entry.value)
        }
        list(settings.lifetimes.sorted { $0.key.rawValue < $1.key.rawValue }) { out, entry in
            out.text(entry.key.rawValue)
            out.number(entry.value)
        }
    }
}

extension ByteReader {
    mutating func settings() throws(MalformedBytes) -> TenantSettings {
        var settings = TenantSettings(name: try name())
        for _ in 0..<(try count()) {
            guard let limit = TenantSettings.Limit(rawValue: try text()) else {
                throw MalformedBytes("a quota that a later version wrote")
            }
            settings.limits[limit] = try number()
        }
        for _ in 0..<(try count()) {
            guard let lifetime = TenantSettings.Lifetime(rawValue: try text()) else {
                throw MalformedBytes("a timeout that a later version wrote")
            }
            settings.lifetimes[lifetime] = try number()
        }
        return settings
    }
}

extension ByteWriter {
    mutating func binding(_ binding: RunningState.Binding) {
        switch binding {
        case .unbound: flag(false)
        case .bound(let host, let interface):
            flag(true)
            text(host)
            text(interface)
        }
    }
}

extension ByteReader {
    mutating func binding() throws(MalformedBytes) -> RunningState.Binding {
        try flag() ? .bound(host: try text(), interface: try text()) : .unbound
    }
}
