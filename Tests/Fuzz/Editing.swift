// SPDX-License-Identifier: Apache-2.0
import Editing
import Fields
import Hypervisors
import Manifest
import TestSupport
import Topology

private let scene = (try? draw(Drawings.routers)) ?? Topology()

/// A text as a fragment for `--merge`, and as the words of a command.
func fuzzEditing(_ text: String) {
    var editor = Editor(scene)
    for isFile in [true, false] {
        _ = try? AddressList.resolvingPairs(in: AddressList.entries(in: text), isFile: isFile)
    }
    for entry in AddressList.entries(in: text) {
        precondition(AddressList.networks(inRange: entry.text)?.count ?? 0 < 256)
    }
    if let root = try? YAMLReader.parse(text, file: "fuzz") { try? editor.merge(manifest: root) }
    let words = text.split(separator: " ").map(String.init)
    guard let first = words.first else { return }
    let key = scene.keys.sorted()[text.utf8.count % scene.keys.count]
    let fields = try? Assignments.fields(words, among: key.kind.editableKeys)
    let items = try? Assignments.items(Array(words.dropFirst()), of: FieldPath(first, among: key.kind.editableKeys).key)
    let list: Value = ["list": .string(first), "items": .array(items ?? [])]
    for edit: Value in [
        ["action": "set", "fields": fields ?? [:]], list.merging(["action": "add"]), list.merging(["action": "remove"]),
        ["action": "rename", "to": .string(first)],
    ] {
        try? editor.apply(Edit(edit.merging(["kind": .string(key.kind.name), "name": .string(key.name)])))
    }
}

func fuzzHypervisors(_ text: String) {
    let instance = (try? Value(json: Array(text.utf8))) ?? .null
    let nics =
        GuestNIC.proxmox(text, vmid: 100, cluster: "c") + (GuestNIC.libvirt(text) { _ in true } ?? [])
        + GuestNIC.incus(instance, source: .incus, server: "n1")
    for nic in nics { precondition(nic.name.map(isValidName) ?? true) }
}
