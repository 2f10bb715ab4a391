// SPDX-License-Identifier: Apache-2.0
// A preload library that prints the library of each exit handler that a process registers.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdio.h>

int __cxa_atexit(void (*handler)(void *), void *argument, void *library)
{
    Dl_info place;
    if (dladdr(handler, &place)) fprintf(stderr, "exit handler: %s\n", place.dli_fname);
    int (*real)(void (*)(void *), void *, void *) = dlsym(RTLD_NEXT, "__cxa_atexit");
    return real(handler, argument, library);
}
