/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The removal of secrets from URLs: the login before a host, and the values of parameters such as
 * signatures and tokens. Error messages, the log and the steps of `zcache doctor` all pass through
 * zc_redact_text. The functions neither allocate nor block.
 */
#ifndef ZC_REDACT_H
#define ZC_REDACT_H

#include "base/base.h"

/* Replaces each secret in a message with asterisks. The text never grows. */
void zc_redact_text(char *text);

/* Does the URL, whose scheme may be missing, have a password or a token before its host? */
bool zc_redact_has_login(const char *url);
/* Does it have a signature or another unmistakable secret after a '?'? */
bool zc_redact_has_secret_query(const char *url);

struct zc_redacted {
    char text[201];
};

/* Returns the start of a URL without its secrets. Use it to quote a URL that was not validated:
 * zc_redact_text cannot recognize a login that lacks the scheme or is truncated before its '@'. */
struct zc_redacted zc_redact_url(const char *url);

#endif
