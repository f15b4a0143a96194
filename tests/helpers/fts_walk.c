/* SPDX-License-Identifier: Apache-2.0 */
/* A walker that prints the files below its working directory as the C library's fts(3) finds them.
 * After the first file it waits for the end of its standard input. */
#include <errno.h>
#include <fts.h>
#include <stdio.h>

int main(void)
{
    int failed = 0;
    FTS *tree = fts_open((char *[]){".", NULL}, FTS_PHYSICAL, NULL);
    for (const FTSENT *e; tree && (e = fts_read(tree));) {
        failed |= e->fts_info == FTS_DNR || e->fts_info == FTS_ERR || e->fts_info == FTS_NS;
        if (e->fts_info != FTS_F)
            continue;
        puts(e->fts_path);
        fflush(stdout);
        getchar();
    }
    return failed || !tree || errno || fts_close(tree) < 0;
}
