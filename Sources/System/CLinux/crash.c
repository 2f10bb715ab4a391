// SPDX-License-Identifier: Apache-2.0
// Writes one log line when the process crashes. The handler may run with a damaged heap, so it doesn't allocate.
#define _GNU_SOURCE
#include "CLinux.h"
#include <fcntl.h>
#include <limits.h>
#include <link.h>
#include <poll.h>
#include <setjmp.h>
#include <signal.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>
#include <unwind.h>

enum { MAX_FRAMES = 48, MAX_BUILD_ID_BYTES = 32, REPORT_SECONDS = 5 };

static const struct {
    int number;
    const char *name;
} fatal[] = {{SIGILL, "SIGILL"}, {SIGTRAP, "SIGTRAP"}, {SIGABRT, "SIGABRT"}, {SIGBUS, "SIGBUS"},
             {SIGFPE, "SIGFPE"}, {SIGSEGV, "SIGSEGV"}, {SIGSYS, "SIGSYS"}};
enum { FATAL_COUNT = sizeof fatal / sizeof *fatal };

static char line_template[1024], count_file[PATH_MAX], build_id[2 * MAX_BUILD_ID_BYTES + 1];

// Only the thread in `reporter` uses these.
static pid_t reporter;
static char line[4096];
static size_t length;
static int frames, is_unwinding;
static sigjmp_buf after_unwinding;

static void put(char character)
{
    if (length < sizeof line) line[length++] = character;
}

static void put_text(const char *text)
{
    while (*text) put(*text++);
}

// Names of threads and libraries must not break the quoting of either log format.
static void put_name(const char *name)
{
    for (int count = 0; *name && count < 32; name++, count++)
        put(*name > ' ' && *name < 127 && !strchr("\"\\=", *name) ? *name : '_');
}

static void put_number(uintptr_t value, unsigned radix, int min_digits)
{
    if (value >= radix || min_digits > 1) put_number(value / radix, radix, min_digits - 1);
    put("0123456789abcdef"[value % radix]);
}

// RFC 3339. gmtime_r takes a lock, and may read files.
static void put_time(void)
{
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    long year = 1970, month = 0, day = now.tv_sec / 86400, second = now.tv_sec % 86400;
    for (;;) {
        int is_leap = year % 4 == 0 && (year % 100 != 0 || year % 400 == 0);
        const int days[] = {31, 28 + is_leap, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31};
        if (day < days[month]) break;
        day -= days[month];
        month = (month + 1) % 12;
        if (month == 0) year++;
    }
    const long fields[] = {year, month + 1, day + 1, second / 3600, second / 60 % 60, second % 60, now.tv_nsec / 1000000};
    for (int i = 0; i < 7; i++) {
        put_number((uintptr_t)fields[i], 10, i == 6 ? 3 : 2);
        put("--T::.Z"[i]);
    }
}

// Writes an address as an offset in its file, which is what addr2line expects. Only libraries have a name.
static int put_offset(struct dl_phdr_info *object, size_t size, void *context)
{
    (void)size;
    uintptr_t offset = *(uintptr_t *)context - object->dlpi_addr;
    for (int i = 0; i < object->dlpi_phnum; i++) {
        const ElfW(Phdr) *segment = &object->dlpi_phdr[i];
        if (segment->p_type != PT_LOAD || offset - segment->p_vaddr >= segment->p_memsz) continue;
        const char *slash = strrchr(object->dlpi_name, '/');
        if (*object->dlpi_name) {
            put_name(slash ? slash + 1 : object->dlpi_name);
            put('+');
        }
        put_text("0x");
        put_number(offset, 16, 1);
        return 1;
    }
    return 0;
}

static _Unwind_Reason_Code put_frame(struct _Unwind_Context *frame, void *context)
{
    (void)context;
    int is_interrupted = 0;
    uintptr_t address = _Unwind_GetIPInfo(frame, &is_interrupted);
    // The frames before the interrupted one are those of this handler.
    if (!address || (frames == 0 && !is_interrupted)) return _URC_NO_REASON;
    // A return address may already belong to the source line after the call.
    if (!is_interrupted) address--;
    if (frames++) put(' ');
    if (!dl_iterate_phdr(put_offset, &address)) put_text("unknown");
    return frames < MAX_FRAMES ? _URC_NO_REASON : _URC_END_OF_STACK;
}

static void put_stack(void)
{
    // A damaged stack can crash the unwinder too. The line then has the frames up to there.
    is_unwinding = 1;
    if (!sigsetjmp(after_unwinding, 1)) _Unwind_Backtrace(put_frame, NULL);
    is_unwinding = 0;
}

static void report(const char *signal_name)
{
    char thread[16] = {0};
    prctl(PR_GET_NAME, thread);
    for (const char *next = line_template; *next; next++) {
        if (*next != '%' || !next[1]) {
            put(*next);
            continue;
        }
        switch (*++next) {
        case 'T': put_time(); break;
        case 'S': put_text(signal_name); break;
        case 'N': put_name(thread); break;
        case 'B': put_text(build_id); break;
        case 'A': put_stack(); break;
        }
    }
    put('\n');
    // The log comes first, because the disk may hang. But a log that takes nothing must not prevent the count.
    struct pollfd output = {.fd = STDOUT_FILENO, .events = POLLOUT};
    ssize_t written = poll(&output, 1, 1000) == 1 ? write(STDOUT_FILENO, line, length) : 0;
    int file = open(count_file, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
    if (file >= 0) written = write(file, "\n", 1);
    (void)written;
}

static void handle_crash(int number)
{
    pid_t self = (pid_t)syscall(SYS_gettid), first = 0;
    int index = 0;
    while (fatal[index].number != number) index++;
    if (__atomic_compare_exchange_n(&reporter, &first, self, 0, __ATOMIC_SEQ_CST, __ATOMIC_SEQ_CST)) {
        // A write that blocks must not keep a crashed process alive.
        sigset_t timeout;
        sigemptyset(&timeout);
        sigaddset(&timeout, SIGALRM);
        sigprocmask(SIG_UNBLOCK, &timeout, NULL);
        alarm(REPORT_SECONDS);
        report(fatal[index].name);
    } else if (first != self) {
        // Let the first thread finish its report.
        sleep(REPORT_SECONDS);
    } else if (is_unwinding) {
        siglongjmp(after_unwinding, 1);
    }
    // The process ends by the same signal, so its exit status stays the usual one.
    signal(number, SIG_DFL);
    raise(number);
}

// The first object is the program itself.
static int read_build_id(struct dl_phdr_info *program, size_t size, void *context)
{
    (void)size;
    (void)context;
    for (int i = 0; i < program->dlpi_phnum; i++) {
        const ElfW(Phdr) *segment = &program->dlpi_phdr[i];
        if (segment->p_type != PT_NOTE) continue;
        const unsigned char *next = (const void *)(program->dlpi_addr + segment->p_vaddr), *end = next + segment->p_memsz;
        while (next + sizeof(ElfW(Nhdr)) <= end) {
            const ElfW(Nhdr) *note = (const void *)next;
            const unsigned char *name = next + sizeof *note, *value = name + (note->n_namesz + 3) / 4 * 4;
            next = value + (note->n_descsz + 3) / 4 * 4;
            if (note->n_type != NT_GNU_BUILD_ID || note->n_namesz != 4 || memcmp(name, "GNU", 4) != 0) continue;
            for (size_t digit = 0; digit < 2 * note->n_descsz && digit < sizeof build_id - 1; digit++)
                build_id[digit] = "0123456789abcdef"[value[digit / 2] >> (digit % 2 ? 0 : 4) & 15];
        }
    }
    return 1;
}

void cl_report_crashes(const char *format, const char *file)
{
    strncpy(line_template, format, sizeof line_template - 1);
    strncpy(count_file, file, sizeof count_file - 1);
    dl_iterate_phdr(read_build_id, NULL);
    struct sigaction action = {.sa_handler = handle_crash, .sa_flags = SA_ONSTACK | SA_NODEFER};
    for (int i = 0; i < FATAL_COUNT; i++) sigaction(fatal[i].number, &action, NULL);
}

void cl_unblock_crash_signals(void)
{
    sigset_t signals;
    sigemptyset(&signals);
    for (int i = 0; i < FATAL_COUNT; i++) sigaddset(&signals, fatal[i].number);
    pthread_sigmask(SIG_UNBLOCK, &signals, NULL);
}
