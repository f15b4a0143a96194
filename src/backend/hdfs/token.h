/* SPDX-License-Identifier: Apache-2.0 */
/* Delegation token files, in the formats in which Hadoop passes them to jobs. */
#ifndef ZC_BACKEND_HDFS_TOKEN_H
#define ZC_BACKEND_HDFS_TOKEN_H

#include "base/base.h"
#include "base/buf.h"
#include "base/error.h"

/* Identifies the cluster whose token is wanted, since a file can hold tokens of several clusters. A
 * token's service is a nameservice ("ha-hdfs:zc"), or a NameNode's host name or IP address with its
 * RPC or HTTP port ("10.0.0.1:8020"). */
struct hdfs_token_for {
    const char *name; /* the source's nameservice or address */
    const char *const *hosts;
    size_t n_hosts; /* number of host names and IP addresses of the NameNodes */
    const unsigned *ports;
    size_t n_ports; /* number of their known ports */
};

/* Extracts the HDFS token from a file's bytes, in the form that `delegation=` takes; the caller
 * frees it. The file is a Hadoop token file (HDTS, as written by YARN, `hdfs fetchdt` and `hadoop
 * dtutil`) or the token as text. Among several tokens it picks the one for this nameservice or
 * address, or else the only one for this host, or else the only one in the file. Returns -ENOENT if
 * there is no HDFS token, -EBADMSG, -EILSEQ with the message of zc_text_decode, or -ENOTUNIQ with
 * the available services in `err`. */
int hdfs_token_parse(const void *p, size_t n, const struct hdfs_token_for *who, char **out,
                     struct zc_error *err);

/* Returns the local principal of a token in the form that `delegation=` takes. It is that of the token's
 * owner and real user, or a transient one if the token does not name them. */
uint64_t hdfs_token_principal(const char *token);

/* Converts the body of a version 1 token file (protobuf, after "HDTS" and the version) to that of
 * version 0. `out` holds secrets, even after a failure. Returns -EBADMSG for malformed input. */
int hdfs_token_rewrite(const unsigned char *p, size_t n, struct zc_buf *out);

/* hdfs_token_file_new creates a reader for the token file of a source with the NameNodes in `t`. It
 * returns NULL without memory. */
struct hdfs_target;
struct hdfs_token_file;
struct hdfs_token_file *hdfs_token_file_new(const char *path, const struct hdfs_target *t);
void hdfs_token_file_free(struct hdfs_token_file *x);
/* Reads the current token from the file; the caller frees it. Only one thread may call this at a
 * time. Blocks on the disk and on name resolution. Returns -EACCES with an error message. */
int hdfs_token_file_read(struct hdfs_token_file *x, char **token, struct zc_error *err);

#endif
