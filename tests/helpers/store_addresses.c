/* SPDX-License-Identifier: Apache-2.0 */
/* An LD_PRELOAD library that resolves the host of tests/servers/habits.py to its eight addresses. */
#include <dlfcn.h>
#include <netdb.h>
#include <stdio.h>
#include <string.h>

int getaddrinfo(const char *node, const char *service, const struct addrinfo *hints,
                struct addrinfo **out)
{
    __typeof__(getaddrinfo) *real;
    *(void **)&real = dlsym(RTLD_NEXT, "getaddrinfo");
    if (!node || strcmp(node, "store.test") != 0)
        return real(node, service, hints, out);
    int r = 0;
    for (int number = 1; r == 0 && number <= 8; number++) {
        char address[24];
        snprintf(address, sizeof(address), "127.0.0.%d", number);
        r = real(address, service, hints, out);
        while (r == 0 && *out)
            out = &(*out)->ai_next;
    }
    return r;
}
