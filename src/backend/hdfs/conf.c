/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The properties of Hadoop's configuration. Its rules that matter here: a later file wins unless
 * the earlier property is final; ${name} stands for a system property of Java or for another
 * property, ${env.NAME} and ${env.NAME:-else} for the environment; properties that have been
 * renamed go by both names.
 */
#include "backend/hdfs/conf.h"

#include "base/buf.h"

#include <errno.h>
#include <pwd.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#define CONF_TEXT_MAX ((size_t)64 << 10) /* of a value */
#define CONF_PROPS_MAX 20000u
#define CONF_DEPTH 20 /* properties that name properties, as in Hadoop */

struct conf_prop {
    char *name, *value;
    bool final;
};

struct hdfs_conf {
    struct conf_prop *props;
    size_t n;
};

struct hdfs_conf *hdfs_conf_new(void)
{
    return calloc(1, sizeof(struct hdfs_conf));
}

void hdfs_conf_free(struct hdfs_conf *c)
{
    if (!c)
        return;
    for (size_t i = 0; i < c->n; i++) {
        free(c->props[i].name);
        free(c->props[i].value);
    }
    free(c->props);
    free(c);
}

/* The name that a property has today. */
static const char *conf_today(const char *name)
{
    static const char *const renamed[][2] = {
        {"fs.default.name", "fs.defaultFS"},
        {"dfs.http.address", "dfs.namenode.http-address"},
        {"dfs.https.address", "dfs.namenode.https-address"},
        {"dfs.federation.nameservices", "dfs.nameservices"},
    };
    for (size_t i = 0; i < ZC_ARRAY_SIZE(renamed); i++) {
        if (strcmp(name, renamed[i][0]) == 0)
            return renamed[i][1];
    }
    return name;
}

static struct conf_prop *conf_find(const struct hdfs_conf *c, const char *name)
{
    name = conf_today(name);
    for (size_t i = 0; i < c->n; i++) {
        if (strcmp(c->props[i].name, name) == 0)
            return &c->props[i];
    }
    return NULL;
}

/* A property without a value. NULL: there are too many, or memory is short. */
static struct conf_prop *conf_add(struct hdfs_conf *c, const char *name)
{
    if (c->n >= CONF_PROPS_MAX || !zc_resize(c->props, c->n + 1))
        return NULL;
    c->props[c->n] = (struct conf_prop){.name = strdup(conf_today(name))};
    return c->props[c->n].name ? &c->props[c->n++] : NULL;
}

int hdfs_conf_set(struct hdfs_conf *c, const char *name, char *value, bool final)
{
    zc_autofree char *own = value;
    struct conf_prop *p = conf_find(c, name);
    if (!p && !(p = conf_add(c, name)))
        return c->n < CONF_PROPS_MAX ? -ENOMEM : -E2BIG;
    if (!p->final) {
        free(p->value);
        p->value = zc_steal_ptr(&own);
        p->final = final;
    }
    return 0;
}

/* ---- values ---- */

static int conf_expand(const struct hdfs_conf *c, const char *s, unsigned depth,
                       struct zc_buf *out);

/* "NAME", "NAME-DEFAULT" for one that is not set, or "NAME:-DEFAULT" for an empty one too. NULL: it
 * has no value. */
static const char *conf_env(char *name)
{
    char *els = name + strcspn(name, "-");
    if (!*els)
        return getenv(name);
    const char *rest = els + 1;
    bool empty_too = els > name && els[-1] == ':';
    els[empty_too ? -1 : 0] = 0;
    const char *v = getenv(name);
    return v && (*v || !empty_too) ? v : rest;
}

/* Those of Java's system properties that configurations use. 1 when it is one of them. */
static int conf_java(const char *name, struct zc_buf *out)
{
    struct passwd p, *found = NULL;
    char buf[4096];
    bool home = strcmp(name, "user.home") == 0;
    if (strcmp(name, "java.io.tmpdir") == 0)
        return zc_buf_adds(out, "/tmp") < 0 ? -ENOMEM : 1;
    if (strcmp(name, "file.separator") == 0)
        return zc_buf_adds(out, "/") < 0 ? -ENOMEM : 1;
    if (!home && strcmp(name, "user.name") != 0)
        return 0;
    getpwuid_r(getuid(), &p, buf, sizeof(buf), &found);
    const char *v = !found ? "?" : home ? found->pw_dir : found->pw_name;
    return zc_buf_adds(out, v) < 0 ? -ENOMEM : 1;
}

/* What stands between ${ and }; 1 when it was known. */
static int conf_expand_one(const struct hdfs_conf *c, const char *name, size_t n, unsigned depth,
                           struct zc_buf *out)
{
    zc_autofree char *text = strndup(name, n);
    zc_autobuf struct zc_buf inner = {.max = CONF_TEXT_MAX};
    char *key = text;
    if (!text)
        return -ENOMEM;
    if (strstr(text, "${")) {
        int r = conf_expand(c, text, depth + 1, &inner);
        if (r < 0)
            return r;
        key = inner.p;
    }
    if (strncmp(key, "env.", 4) == 0) {
        const char *v = conf_env(key + 4);
        return v ? (zc_buf_adds(out, v) < 0 ? -ENOMEM : 1) : 0;
    }
    int r = conf_java(key, out);
    const struct conf_prop *p = r == 0 ? conf_find(c, key) : NULL;
    if (!p)
        return r;
    r = conf_expand(c, p->value, depth + 1, out);
    return r < 0 ? r : 1;
}

/* The '}' that ends the name at s, which may have other ${...} in it. */
static const char *conf_close(const char *s)
{
    for (unsigned open = 1; *s; s++) {
        if (*s == '}' && --open == 0)
            return s;
        open += s[0] == '$' && s[1] == '{';
    }
    return NULL;
}

static int conf_expand(const struct hdfs_conf *c, const char *s, unsigned depth, struct zc_buf *out)
{
    if (depth > CONF_DEPTH)
        return -ELOOP;
    while (*s) {
        const char *at = strstr(s, "${"), *end = at ? conf_close(at + 2) : NULL;
        if (!end)
            return zc_buf_adds(out, s);
        int r = zc_buf_add(out, s, (size_t)(at - s));
        if (r == 0)
            r = conf_expand_one(c, at + 2, (size_t)(end - at - 2), depth, out);
        if (r == 0) /* nobody knows it: it stays */
            r = zc_buf_add(out, at, (size_t)(end + 1 - at));
        if (r < 0)
            return r;
        s = end + 1;
    }
    return 0;
}

char *hdfs_conf_get(const struct hdfs_conf *c, const char *name)
{
    const struct conf_prop *p = conf_find(c, name);
    zc_autobuf struct zc_buf b = {.max = CONF_TEXT_MAX};
    if (!p || conf_expand(c, p->value, 0, &b) < 0 || zc_buf_adds(&b, "") < 0)
        return NULL;
    return zc_buf_steal(&b);
}

const char *hdfs_conf_name(const struct hdfs_conf *c, size_t i)
{
    return i < c->n ? c->props[i].name : NULL;
}

char *hdfs_conf_getf(const struct hdfs_conf *c, const char *fmt, ...)
{
    zc_autofree char *name = NULL;
    va_list ap;
    va_start(ap, fmt);
    if (vasprintf(&name, fmt, ap) < 0)
        name = NULL;
    va_end(ap);
    return name ? hdfs_conf_get(c, name) : NULL;
}
