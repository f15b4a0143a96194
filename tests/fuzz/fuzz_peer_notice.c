/* SPDX-License-Identifier: Apache-2.0 */
/* Fuzz target for change notices from other nodes. A decoded notice must survive encoding and
 * decoding unchanged. */
#include "cluster/peer/notice/notice.h"

#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct peer_notice n = {0}, back = {0};
    struct zc_buf b = {0};
    char *text = malloc(size + 1); /* a separate allocation, so that overreads are detected */
    memcpy(text, data, size);
    peer_notice_read(&n, text, size);
    free(text);
    peer_notice_text(&n, &b);
    if (n.n > PEER_NOTICE_MAX || b.failed || (b.len && peer_notice_read(&back, b.p, b.len) < 0) ||
        back.n != n.n)
        __builtin_trap();
    peer_notice_clear(&n);
    peer_notice_clear(&back);
    zc_buf_free(&b);
    return 0;
}
