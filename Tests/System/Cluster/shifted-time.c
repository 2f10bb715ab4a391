// SPDX-License-Identifier: Apache-2.0
// A library to preload. It adds to time() the seconds in the file $SHIFTED_TIME, eight bytes that may change at any moment.
// Nodes of all versions, and OpenSSL in them, date certificates by time().
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

static const volatile int64_t *shift;

__attribute__((constructor)) static void map_shift(void)
{
    const char *path = getenv("SHIFTED_TIME");
    int file = path ? open(path, O_RDONLY | O_CLOEXEC) : -1;
    shift = mmap(NULL, sizeof *shift, PROT_READ, MAP_SHARED, file, 0);
    if (shift == MAP_FAILED) abort();
    close(file);
}

time_t time(time_t *result)
{
    struct timespec real;
    clock_gettime(CLOCK_REALTIME, &real);
    time_t shifted = real.tv_sec + (shift ? *shift : 0);
    if (result) *result = shifted;
    return shifted;
}
