// SPDX-License-Identifier: Apache-2.0

// Copies a descriptor of another process (pidfd_getfd(2), Linux 5.6). Returns the copy, or -errno.
int cpod_copy_descriptor(int pidfd, int descriptor);
