/* SPDX-License-Identifier: Apache-2.0 */
/* A callback-based parser for small XML documents. */
#ifndef ZC_XML_H
#define ZC_XML_H

#include "base/base.h"

/* Callback for one element. `path` lists the element names from the root, as in
 * "Delete/Object/Key". `text` is the element's own text, or "" if it has children. Returning a
 * negative errno stops the parser. */
typedef int zc_xml_fn(void *user, const char *path, const char *text);
/* Parses a document and calls fn at the end of each element. Returns 0, -ENOMEM, an error from fn,
 * or -EINVAL if the document is malformed or has a DOCTYPE declaration. fn may already have been
 * called when an error is detected. */
int zc_xml_read(const char *p, size_t n, zc_xml_fn *fn, void *user);
/* The same, but fn also receives each attribute, before its element, as "Blob/Name/@Encoded". */
int zc_xml_read_with_attributes(const char *p, size_t n, zc_xml_fn *fn, void *user);

#endif
