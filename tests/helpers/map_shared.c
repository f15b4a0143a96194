/* SPDX-License-Identifier: Apache-2.0 */
/* A program for guests without Python. It maps its standard input, and prints the errno or 0. */
#include <errno.h>
#include <stdio.h>
#include <sys/mman.h>
#include <unistd.h>

int main(void)
{
    const void *map = mmap(NULL, 1, PROT_READ, MAP_SHARED, STDIN_FILENO, 0);
    printf("%d\n", map == MAP_FAILED ? errno : 0);
    return 0;
}
