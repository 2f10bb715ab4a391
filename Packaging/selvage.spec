# Packaging/rpm defines the macros selvage_*, and stages the files.
Name: selvage
Version: %{selvage_version}
Release: %{selvage_release}
Summary: Virtual networks for small clusters
License: Apache-2.0 AND LGPL-2.1-only AND LGPL-2.1-or-later AND MIT AND GPL-3.0-or-later WITH GCC-exception-3.1
AutoReqProv: no
Recommends: nftables
Suggests: (bird or frr)

%description
Selvage connects virtual machines and containers on 1 to 64 hosts through virtual
bridges and routers, with firewalls, NAT, load balancing, DHCP, DNS and BGP.
It needs no controller and no database server.

%install
mkdir -p %{buildroot}
cp -a %{selvage_stage}/. %{buildroot}

%post
if [ -d /run/systemd/system ]; then
    systemctl daemon-reload
    systemctl try-restart selvage.service || :
fi

%preun
# Without systemd this may be a chroot, whose network is another system's.
if [ "$1" = 0 ] && [ -d /run/systemd/system ]; then
    systemctl disable --now selvage.service
    # From version 4.20 on, rpm may run this script in a network namespace of its own.
    systemd-run --quiet --collect --service-type=oneshot --property=EnvironmentFile=-/etc/selvage/node.env \
        /usr/bin/selvage dismantle '$OPTIONS' || echo "Selvage's interfaces and rules were not removed: see journalctl -t selvage" >&2
fi

%postun
if [ -d /run/systemd/system ]; then systemctl daemon-reload; fi

%files -f %{selvage_stage}.files
%dir /etc/selvage
%dir /usr/lib/cni
%dir /usr/lib/docker
%dir /usr/lib/docker/plugins
%dir /usr/libexec/netavark
%doc /usr/share/doc/selvage
%license /usr/share/licenses/selvage
