/* SPDX-License-Identifier: Apache-2.0 */
#include "base/error.h"

#include "base/redact.h"

#include <assert.h>
#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

int zc_error_set(struct zc_error *e, int code, const char *fmt, ...)
{
    assert(code < 0);
    if (!e)
        return code;
    va_list ap;
    va_start(ap, fmt);
    e->code = code;
    e->cause = ZC_CAUSE_OTHER;
    e->prefix_len = 0;
    e->option[0] = '\0';
    vsnprintf(e->text, sizeof(e->text), fmt, ap);
    va_end(ap);
    zc_redact_text(e->text);
    return code;
}

int zc_error_option(struct zc_error *e, const char *option, const char *fmt, ...)
{
    if (!e)
        return -EINVAL;
    char problem[sizeof(e->text)];
    va_list ap;
    va_start(ap, fmt);
    vsnprintf(problem, sizeof(problem), fmt, ap);
    va_end(ap);
    zc_error_set(e, -EINVAL, "--%s %s", option, problem);
    e->cause = ZC_CAUSE_INVALID_OPTION;
    snprintf(e->option, sizeof(e->option), "%s", option);
    return -EINVAL;
}

void zc_error_set_cause(struct zc_error *e, enum zc_cause cause)
{
    if (e)
        e->cause = cause;
}

void zc_error_prefix(struct zc_error *e, const char *fmt, ...)
{
    if (!e)
        return;
    char old[sizeof(e->text)];
    memcpy(old, e->text, sizeof(old));
    va_list ap;
    va_start(ap, fmt);
    vsnprintf(e->text, sizeof(e->text), fmt, ap);
    va_end(ap);
    zc_redact_text(e->text); /* may change the length */
    size_t n = strlen(e->text);
    e->prefix_len = 0;
    if (n < sizeof(e->text) - 3) {
        size_t left = sizeof(e->text) - n;
        snprintf(e->text + n, left, ": %.*s", (int)left - 3, old);
        e->prefix_len = (unsigned)(n + strlen(": "));
        zc_redact_text(e->text + e->prefix_len);
    }
}

const char *zc_error_reason(const struct zc_error *e)
{
    return e->text + strnlen(e->text, e->prefix_len);
}

static const char *const cause_names[] = {
    [ZC_CAUSE_OTHER] = "other",
    [ZC_CAUSE_UNKNOWN_OPTION] = "unknown-option",
    [ZC_CAUSE_INVALID_OPTION] = "invalid-option",
    [ZC_CAUSE_NO_PROGRAM] = "no-program",
};

const char *zc_cause_name(enum zc_cause cause)
{
    return cause_names[cause];
}

enum zc_cause zc_cause_from_name(const char *name)
{
    for (size_t i = 0; i < ZC_ARRAY_SIZE(cause_names); i++) {
        if (strcmp(name, cause_names[i]) == 0)
            return (enum zc_cause)i;
    }
    return ZC_CAUSE_OTHER;
}
