// SPDX-License-Identifier: Apache-2.0
// Prepares every thread for the crash handler, including those of libraries: the program is linked with --wrap=pthread_create.
#define _GNU_SOURCE
#include "CLinux.h"
#include <errno.h>
#include <pthread.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/mman.h>

// Takes no memory until a signal uses it.
enum { SIGNAL_STACK_BYTES = 128 * 1024 };

struct start {
    void *(*body)(void *);
    void *context;
};

// Weak, because tests and tools link this file without the wrapping.
extern int __real_pthread_create(pthread_t *, const pthread_attr_t *, void *(*)(void *), void *) __attribute__((weak));

static void remove_signal_stack(void *stack)
{
    if (stack == MAP_FAILED) return;
    sigaltstack(&(stack_t){.ss_flags = SS_DISABLE}, NULL);
    munmap(stack, SIGNAL_STACK_BYTES);
}

static void *run_thread(void *argument)
{
    struct start start = *(struct start *)argument;
    free(argument);
    // After a stack overflow, the handler can only run on another stack.
    void *stack = mmap(NULL, SIGNAL_STACK_BYTES, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_STACK, -1, 0);
    if (stack != MAP_FAILED) sigaltstack(&(stack_t){.ss_sp = stack, .ss_size = SIGNAL_STACK_BYTES}, NULL);
    // If a fault's signal is blocked, the kernel skips the handler.
    cl_unblock_crash_signals();
    void *result;
    pthread_cleanup_push(remove_signal_stack, stack);
    result = start.body(start.context);
    pthread_cleanup_pop(1);
    return result;
}

int __wrap_pthread_create(pthread_t *thread, const pthread_attr_t *attributes, void *(*body)(void *), void *context)
{
    struct start *start = malloc(sizeof *start);
    if (!start) return EAGAIN;
    *start = (struct start){body, context};
    int error = __real_pthread_create(thread, attributes, run_thread, start);
    if (error) free(start);
    return error;
}
