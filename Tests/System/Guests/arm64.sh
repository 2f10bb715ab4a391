#!/bin/bash
# Labs and the datapath conformance suite with both datapaths, on Debian 13's arm64 kernel in QEMU. Packaging/cross-arm64 builds the programs.
set -euo pipefail
cd "$(dirname "$0")/../../.."
built=$PWD/.build/arm64
guest=$built/guest
if [ ! -e "$guest" ]; then
    rm -rf "$guest.new"
    mmdebstrap --quiet --mode=root --variant=extract --architectures=arm64 --include=base-files,busybox-static,linux-image-cloud-arm64 trixie "$guest.new"
    mv "$guest.new" "$guest"
fi
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
root=$work/root
mkdir -p "$root"/{bin,sbin,dev,etc,lib,proc,run,sys,tmp}
cp "$guest/usr/bin/busybox" "$built"/{selvage,selvagePackageTests.xctest} "$root/bin/"
cp -r cluster-examples "$root/"
cp -r "$guest/usr/lib/modules" "$root/lib/"
find "$root/lib/modules" -name '*.ko.xz' -exec unxz {} +
depmod -b "$root" "$(basename "$root"/lib/modules/*)"
ln -s /bin/busybox "$root/sbin/modprobe"

# The tests are linked dynamically.
copy_libraries() {
    local name
    for name in $(readelf --dynamic "$1" | sed -n 's/.*NEEDED.*\[\(.*\)\]/\1/p'); do
        [ -e "$root/lib/$name" ] && continue
        cp "$(find "$built"/target/usr/{lib/aarch64-linux-gnu,libexec/swift/lib/swift/linux} -name "$name" -print -quit)" "$root/lib/"
        copy_libraries "$root/lib/$name"
    done
}
copy_libraries "$root/bin/selvagePackageTests.xctest"

cat >"$root/bin/checks" <<'SCRIPT'
uname -mr
for datapath in userspace kernel; do
    [ $datapath = userspace ] || modprobe -a openvswitch vxlan ip_gre nf_conntrack_netlink nfnetlink_cttimeout
    for example in two-tenants encrypted; do
        cp /cluster-examples/$example.yaml /tmp/lab.yaml
        [ $datapath = kernel ] || sed -i 's/^  hosts: \(.*\)/&\n  userspace: \1/' /tmp/lab.yaml
        selvage lab up /tmp/lab.yaml
        selvage status | grep "$datapath datapath"
        selvage lab down
    done
    SELVAGE_ENGINE=$datapath selvagePackageTests.xctest --testing-library swift-testing --filter ConformanceTests
done
echo "all checks passed"
SCRIPT
install /dev/stdin "$root/init" <<'SCRIPT'
#!/bin/busybox sh
/bin/busybox --install -s /bin
mount -t proc proc /proc
mount -t sysfs sys /sys
mount -t devtmpfs dev /dev
PATH=/bin sh -e /bin/checks
poweroff -f
SCRIPT
(cd "$root" && find . | cpio --quiet -o -H newc >"$work/initrd")

# With icount the guest's clock follows its instructions, so slow emulation causes no timeouts.
timeout 3000 qemu-system-aarch64 -machine virt -cpu cortex-a72 -m 3G -icount shift=0,sleep=off -nodefaults -display none -serial stdio -no-reboot \
    -kernel "$guest"/boot/vmlinuz-* -initrd "$work/initrd" -append "console=ttyAMA0 quiet norandmaps mitigations=off panic=-1" </dev/null |
    tee "$work/console"
grep -q "all checks passed" "$work/console"
