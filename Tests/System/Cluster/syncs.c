// SPDX-License-Identifier: Apache-2.0
// Preloaded into a node: its syncs wait while the file $SYNCS.hang exists, and fail while $SYNCS.fail does.
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

static int is_set(const char *suffix)
{
    char path[4096];
    snprintf(path, sizeof path, "%s.%s", getenv("SYNCS"), suffix);
    return access(path, F_OK) == 0;
}

int fsync(int descriptor)
{
    while (is_set("hang")) usleep(50000);
    if (!is_set("fail")) return syscall(SYS_fsync, descriptor);
    errno = EIO;
    return -1;
}

int fdatasync(int descriptor) { return fsync(descriptor); }
