#!/bin/bash
# Firmware and initial ramdisks that boot over the network take their file from what a bridge's DHCP server says.
#   firmware.sh BINARY
lab=test-firmware; . "$(dirname "$0")/../Lab/lib.sh"
cat >"$work/net.yaml" <<'YAML'
tenants:
  acme:
    bridges:
      bios: { subnet: 10.0.1.0/24, dhcp: { range: 10.0.1.100-10.0.1.199, bootFile: pxelinux.0, bootServer: 10.0.1.5 }, ports: [machine, server] }
      web: { subnet: 10.0.2.0/24, dhcp: { range: 10.0.2.100-10.0.2.199, bootFile: "http://10.0.2.5/loader.efi" }, ports: [machine, server] }
lab:
  hosts: [h1, h2]
  machines:
    acme/bios/machine: { host: h1 }
    acme/bios/server: { host: h2, address: 10.0.1.5/24 }
    acme/web/machine: { host: h1 }
    acme/web/server: { host: h2, address: 10.0.2.5/24 }
YAML
up
mkdir "$work/files"
# An EFI program that ends at once isn't at hand: what counts is that the firmware gets the file.
head -c 40000 /dev/urandom >"$work/files/pxelinux.0"
cp "$work/files/pxelinux.0" "$work/files/loader.efi"; chmod -R a+rX "$work" "$work/files"
at acme/bios/server dnsmasq --no-daemon --conf-file=/dev/null --port=0 --enable-tftp --tftp-root="$work/files" --log-facility=- >"$work/tftp" 2>&1 &
at acme/web/server python3 -u -m http.server --directory "$work/files" 80 >"$work/http" 2>&1 &

# Debian's initial ramdisk asks by klibc's ipconfig.
quietly at acme/bios/machine sh -c '/usr/lib/klibc/bin/ipconfig -t 10 -c dhcp eth0; rm -f /run/net-eth0.conf; ip addr flush dev eth0'
grep -q 'filename *: pxelinux.0' "$work/out" || fail "klibc's ipconfig sees no boot file"

# boot PLACE FIRMWARE...: an emulated machine with the port's MAC that boots by network only.
boot() {
    place=$1; shift
    at "$place" sh -c '
        [ -s "$0" ] || cat /sys/class/net/eth0/address >"$0"
        mac=$(cat "$0")
        ip link show br0 >/dev/null 2>&1 || {
            ip link add br0 type bridge; ip link set eth0 address 0e:00:00:00:77:01; ip tuntap add tap0 mode tap
            ip link set eth0 master br0; ip link set tap0 master br0; ip link set eth0 up; ip link set tap0 up; ip link set br0 up
        }
        echo $$; exec qemu-system-x86_64 -m 512 -display none -serial none -monitor none -no-reboot \
            -netdev tap,id=n,ifname=tap0,script=no,downscript=no "$@" -device "virtio-net-pci,netdev=n,mac=$mac,bootindex=1"' "$work/mac.${place//\//.}" "$@" \
        >"$work/qemu" 2>&1 & machine=$!
    says "$work/qemu" '^[0-9]'
}
# Processes of a lab have numbers of their own.
stop() { at "$place" kill "$(head -n 1 "$work/qemu")"; wait $machine; }
boot acme/bios/machine
says "$work/tftp" 'sent .*/pxelinux.0 to' 60 || { cp "$work/tftp" "$work/out"; fail "iPXE gets no file"; }
stop; : >"$work/tftp"
boot acme/bios/machine -bios /usr/share/ovmf/OVMF.fd
says "$work/tftp" 'sent .*/pxelinux.0 to' 180 || { cp "$work/tftp" "$work/out"; fail "UEFI's PXE client gets no file"; }
stop
boot acme/web/machine -bios /usr/share/ovmf/OVMF.fd
says "$work/http" 'GET /loader.efi' 240 || { cp "$work/http" "$work/out"; fail "UEFI's HTTP client asks for no file"; }
stop
echo passed
