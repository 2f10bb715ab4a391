// SPDX-License-Identifier: Apache-2.0
import Glibc

/// Sets a kernel parameter in this thread's network namespace, such as `net/ipv4/ip_forward`. Ignores unknown ones.
package func setSysctl(_ name: String, _ value: String) {
    let file = Glibc.open("/proc/sys/\(name)", O_WRONLY | O_CLOEXEC)
    guard file >= 0 else { return }
    _ = write(file, value, value.utf8.count)
    close(file)
}

/// Reads a kernel parameter; `nil` if the kernel doesn't have it.
package func sysctlValue(_ name: String) -> String? { Files.text(of: "/proc/sys/\(name)") }

/// Whether the kernel has IPv6.
package var kernelHasIPv6: Bool { access("/proc/net/if_inet6", F_OK) == 0 }
