// SPDX-License-Identifier: Apache-2.0

#include "CPod.h"

#include <errno.h>
#include <sys/syscall.h>
#include <unistd.h>

int cpod_copy_descriptor(int pidfd, int descriptor)
{
    long copy = syscall(SYS_pidfd_getfd, pidfd, descriptor, 0);
    return copy < 0 ? -errno : (int)copy;
}
