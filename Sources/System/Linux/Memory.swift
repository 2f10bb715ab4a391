// SPDX-License-Identifier: Apache-2.0
import CLinux

/// Limits malloc to two heaps. By default it makes one for each thread, and a node with 100,000 ports would keep a third more
/// memory than it uses.
package func limitHeaps() { cl_limit_heaps(2, 1 << 20) }

/// Returns freed memory to the system. By itself, malloc keeps everything below its highest used block.
package func trimHeaps() { cl_trim_heaps() }
