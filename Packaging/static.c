// SPDX-License-Identifier: Apache-2.0
// Linked only into the static binary. A shared library of the host would bring a second, different glibc into the process, and crash it.
#include <nss.h>
#include <openssl/crypto.h>
#include <stddef.h>

__attribute__((constructor)) static void ignore_host_modules(void)
{
    // These sources are built into glibc. All others in nsswitch.conf are shared libraries.
    __nss_configure_lookup("hosts", "files dns");
    const char *const databases[] = {"passwd", "group", "services", "protocols"};
    for (size_t i = 0; i < sizeof databases / sizeof *databases; i++) __nss_configure_lookup(databases[i], "files");
    // openssl.cnf may name providers and engines, and options of another OpenSSL version.
    OPENSSL_init_crypto(OPENSSL_INIT_NO_LOAD_CONFIG, NULL);
}

// The linker redirects dlopen here, for OpenSSL, SQLite and Swift's runtime.
void *__wrap_dlopen(const char *file, int flags)
{
    (void)file;
    (void)flags;
    return NULL;
}
