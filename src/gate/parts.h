/* SPDX-License-Identifier: Apache-2.0 */
/* The files of uploads that wait here: what parts.c and parts_list.c share. */
#ifndef ZC_GATE_PARTS_H
#define ZC_GATE_PARTS_H

#include "gate/internal.h"

/* Calls fn for each name in a folder until it returns false. */
void parts_each(int dir, bool (*fn)(void *arg, int dir, const char *name), void *arg);
/* Caller frees; NULL: it is not there. */
char *parts_read(int dir, const char *name);
/* The folder of all uploads, or negative errno. */
int parts_root(struct zc_gate *g);
/* The folder of an upload, locked until it is closed. -ENOENT: there is no such upload of the key. */
int parts_open(struct gate_req *r, int root, const struct zc_req *req);
void parts_etag(const struct stat *st, char out[GATE_PART_BYTES]);

#endif
