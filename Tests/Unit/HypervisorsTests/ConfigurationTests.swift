// SPDX-License-Identifier: Apache-2.0
import Fields
import Hypervisors
import Testing

@Suite struct GuestConfigurationTests {
    private let status = """
        <!-- <domain> -->
        <domstatus state='running' pid='7'><domain type='kvm' id='1'>
          <metadata><a b="/>" c='"'><uuid>forged</uuid><![CDATA[</a></metadata><uuid>forged</uuid>]]><?p > ?></a></metadata>
          <name>Web Server</name><uuid>real</uuid>
          <devices><interface type='network'><mac address='52:54:00:00:00:01'/><source network='n'/>
            <actual type='bridge'><source bridge='vmbr10'/></actual><target dev='vnet3'/></interface></devices>
        </domain></domstatus>
        """

    @Test func `libvirt's metadata can't forge an identity, and a dead QEMU claims no tap`() throws {
        let nic = try #require(GuestNIC.libvirt(status) { $0 == 7 }?.first)
        #expect(
            (nic.id, nic.name, nic.bridge, nic.interfaces) == (
                "libvirt real 52:54:00:00:00:01", "web-server", "vmbr10", ["vnet3"]
            ))
        #expect(GuestNIC.libvirt(status) { _ in false }?.first?.interfaces == [])
        #expect((0..<status.count).allSatisfy { GuestNIC.libvirt(String(status.prefix($0))) { _ in true } == nil })
    }

    @Test func `Proxmox's pending NICs count, and its snapshots and notes don't`() {
        let text = """
            #net5: virtio=BC:24:11:00:00:05,bridge=vmbr10
            name: db.example.org
            net0: e1000=BC:24:11:00:00:00,bridge=vmbr10,firewall=1
            [PENDING]
            net0: e1000=BC:24:11:00:00:09,bridge=vmbr10
            net1: virtio=BC:24:11:00:00:01,bridge=vmbr11
            [before-upgrade]
            net2: virtio=BC:24:11:00:00:02,bridge=vmbr10
            """
        let nics = GuestNIC.proxmox(text, vmid: 100, cluster: "rack")
        #expect(
            nics.map(\.id) == ["proxmox rack 100 net0 bc:24:11:00:00:00", "proxmox rack 100 net1 bc:24:11:00:00:01"])
        #expect(nics.last?.name == "db" && nics.last?.interfaces.contains("fwpr100p1") == true)
    }

    @Test func `an Incus instance claims only the interface that Incus made for it on this host`() {
        func interfaces(_ configuration: Value, at location: Value) -> [String] {
            let device: Value = ["type": "nic", "parent": "vmbr10", "host_name": "chosen"]
            let instance: Value = [
                "config": configuration.merging(["volatile.uuid": "u"]), "location": location,
                "expanded_devices": ["eth0": device],
            ]
            return GuestNIC.incus(instance, source: .incus, server: "n1").flatMap(\.interfaces)
        }
        #expect(interfaces(["volatile.eth0.host_name": "veth1"], at: "n1") == ["veth1"])
        #expect(interfaces(["volatile.eth0.host_name": "veth1"], at: "n2") == [])
        #expect(interfaces([:], at: "none") == [])
    }
}
