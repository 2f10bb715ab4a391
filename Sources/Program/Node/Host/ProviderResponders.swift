// SPDX-License-Identifier: Apache-2.0
import HostSide
import Linux
import Netlink
import Store
import Wire

/// Answers ARP and NDP for the host's provider addresses.
struct ProviderResponders {
    private var responders: [NeighborResponder.Place: NeighborResponder] = [:]
    /// `nil` after a failure.
    private var applied: [ProviderProxy]? = []

    /// Returns an alarm for each NIC where that fails. The next call tries again.
    mutating func update(_ proxies: [ProviderProxy]) -> [Alarm] {
        if proxies == applied { return [] }
        var stale = responders
        let alarms = proxies.compactMap { proxy -> Alarm? in
            let link = proxy.link
            let place = NeighborResponder.Place(
                index: link.index, name: link.name, mac: link.mac ?? .zero, family: proxy.family)
            do {
                let responder = try stale.removeValue(forKey: place) ?? NeighborResponder(place)
                responders[place] = responder
                try responder.answer(for: proxy.networks, except: proxy.except)
                try responder.set(held: proxy.announced, probed: [], renewing: [])
                return nil
            } catch {
                return Alarm(
                    .outside, about: "\(link.name) \(proxy.family)",
                    "the host doesn't answer ARP or NDP for provider addresses on \(link.name): \(error)",
                    remedy: "fix the cause; the node keeps retrying")
            }
        }
        for place in stale.keys { responders.removeValue(forKey: place)?.close() }
        applied = alarms.isEmpty ? proxies : nil
        return alarms
    }

    mutating func close() {
        for responder in responders.values { responder.close() }
        (responders, applied) = ([:], [])
    }
}
