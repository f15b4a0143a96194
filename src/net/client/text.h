/* SPDX-License-Identifier: Apache-2.0 */
/* Query strings, and the other text helpers that requests to stores need. */
#ifndef ZC_NET_TEXT_H
#define ZC_NET_TEXT_H

#include "base/buf.h"
#include "base/codec.h"
#include "base/secret.h"
#include "base/text.h"

/* Appends `before` verbatim (for example "&prefix="), followed by the percent-encoded value. */
void zc_query_add(struct zc_buf *b, const char *before, const char *value);

#endif
