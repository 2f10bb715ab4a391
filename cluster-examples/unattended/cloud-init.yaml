#cloud-config
# Joins a host to an existing cluster. All hosts can share this file; each needs its own hostname.
# Replace PACKAGE_URL, and replace JOIN_TOKEN with the output of: selvage cluster token --uses N --ttl 1d
write_files:
  - path: /run/selvage-join-token
    permissions: "0600"
    content: "JOIN_TOKEN"
runcmd:
  - |
    set -e
    trap 'rm -f /run/selvage-join-token /var/cache/selvage.deb' EXIT
    curl --fail --silent --show-error --location --retry 5 --output /var/cache/selvage.deb 'PACKAGE_URL'
    apt-get update -q
    apt-get install -qy /var/cache/selvage.deb
    selvage cluster join --if-needed --token-file /run/selvage-join-token --retry 10m
    systemctl enable --now selvage
