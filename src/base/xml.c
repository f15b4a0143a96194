/* SPDX-License-Identifier: Apache-2.0 */
/* A parser for small XML documents, on top of expat. It rejects DOCTYPE declarations and wipes its
 * text buffer, which may hold secrets. */
#include "base/xml.h"

#include "base/buf.h"

#include <errno.h>
#include <expat.h>
#include <stdio.h>
#include <string.h>

#define XML_PATH 8448 /* Azure uses metadata names of up to 8 KiB as element names */

struct xml {
    XML_Parser expat;
    char path[XML_PATH]; /* path of the current element: "Delete/Object/Key" */
    struct zc_buf text;
    zc_xml_fn *fn;
    void *user;
    bool attributes; /* fn receives attributes too */
    int err;
};

static void xml_stop(struct xml *x, int err)
{
    x->err = err;
    XML_StopParser(x->expat, XML_FALSE);
}

static void xml_report_attributes(struct xml *x, const XML_Char **attrs)
{
    size_t n = strlen(x->path);
    for (; *attrs && !x->err; attrs += 2) {
        snprintf(x->path + n, sizeof(x->path) - n, "/@%s", attrs[0]);
        int r = x->fn(x->user, x->path, attrs[1]);
        if (r < 0)
            xml_stop(x, r);
    }
    x->path[n] = '\0';
}

static void XMLCALL xml_start(void *arg, const XML_Char *name, const XML_Char **attrs)
{
    struct xml *x = arg;
    size_t n = strlen(x->path);
    if (n + strlen(name) + 2 > sizeof(x->path)) {
        xml_stop(x, -EINVAL);
        return;
    }
    if (n)
        x->path[n++] = '/';
    strcpy(x->path + n, name);
    zc_buf_reset(&x->text);
    if (x->attributes)
        xml_report_attributes(x, attrs);
}

static void XMLCALL xml_chars(void *arg, const XML_Char *s, int n)
{
    struct xml *x = arg;
    if (zc_buf_add(&x->text, s, (size_t)n) < 0)
        xml_stop(x, -ENOMEM);
}

static void XMLCALL xml_end(void *arg, const XML_Char *name)
{
    struct xml *x = arg;
    char *slash = strrchr(x->path, '/');
    int r = x->err ? 0 : x->fn(x->user, x->path, x->text.p && x->text.len ? x->text.p : "");
    if (r < 0)
        xml_stop(x, r);
    *(slash ? slash : x->path) = '\0';
    zc_buf_reset(&x->text);
}

static void XMLCALL xml_doctype(void *arg, const XML_Char *name, const XML_Char *sys,
                                const XML_Char *pub, int sub)
{
    xml_stop(arg, -EINVAL);
}

static int xml_read(const char *p, size_t n, bool attributes, zc_xml_fn *fn, void *user)
{
    struct xml x = {
        .expat = XML_ParserCreate("UTF-8"), .fn = fn, .user = user, .attributes = attributes};
    if (!x.expat)
        return -ENOMEM;
    XML_SetUserData(x.expat, &x);
    XML_SetElementHandler(x.expat, xml_start, xml_end);
    XML_SetCharacterDataHandler(x.expat, xml_chars);
    XML_SetStartDoctypeDeclHandler(x.expat, xml_doctype);
    bool whole = n <= INT32_MAX && XML_Parse(x.expat, p, (int)n, 1) == XML_STATUS_OK;
    XML_ParserFree(x.expat);
    if (x.text.p)
        explicit_bzero(x.text.p, x.text.cap);
    zc_buf_free(&x.text);
    if (x.err)
        return x.err;
    return whole ? 0 : -EINVAL;
}

int zc_xml_read(const char *p, size_t n, zc_xml_fn *fn, void *user)
{
    return xml_read(p, n, false, fn, user);
}

int zc_xml_read_with_attributes(const char *p, size_t n, zc_xml_fn *fn, void *user)
{
    return xml_read(p, n, true, fn, user);
}
