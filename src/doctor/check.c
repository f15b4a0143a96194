/* SPDX-License-Identifier: Apache-2.0 */
/* The runner of the checks, and the assertions that they share. */
#include "doctor/internal.h"

#include "base/log.h"
#include "base/text.h"
#include "base/thread.h"

#include <errno.h>
#include <stdatomic.h>

/* On a store that has stopped responding, every further check would wait for its timeout. */
#define CHECK_FAILED_TIMEOUTS 2

int check_passed(struct thorough *t, const char *fmt, ...)
{
    va_list ap;
    va_start(ap, fmt);
    vsnprintf(t->text.text, sizeof(t->text.text), fmt, ap);
    va_end(ap);
    return 0;
}

int check_untested(struct thorough *t, const char *reason)
{
    snprintf(t->text.text, sizeof(t->text.text), "%s", reason);
    return CHECK_UNTESTED;
}

/* Returns the first message that the daemons have logged since the last call, or NULL. A file system
 * call returns only an errno, so the store's response is known from the log alone. */
static char *check_read_log(struct thorough *t)
{
    zc_autofree char *line = NULL;
    char *message = NULL;
    size_t cap = 0;
    zc_log_flush_suppressed(true);
    clearerr(t->log);
    while (getline(&line, &cap, t->log) > 0) {
        int start = 0; /* after the time and the level */
        if (!message && sscanf(line, "%*s %*s %n", &start) == 0 && start)
            message = strndup(line + start, strcspn(line + start, "\n"));
    }
    return message;
}

static void check_report_failure(struct thorough *t, const struct check *check, int err, double ms)
{
    zc_autofree char *cause = check_read_log(t);
    zc_autobuf struct zc_buf text = {0};
    zc_buf_adds(&text, t->text.text);
    if (cause && !strstr(cause, t->text.text))
        zc_buf_addf(&text, " (%s)", cause);
    bool denied = err == -EACCES && !t->diagnosis;
    const struct zc_doc_step step = {
        .name = check->name,
        .result = check->minor ? ZC_DOC_WARNING : ZC_DOC_FAILED,
        .ms = ms,
        .text = text.failed ? t->text.text : text.p,
        .consequence = check->consequence,
        .fix = denied ? "grant these credentials the permission that the store denies"
                      : check->remedy};
    zc_doc_report(t->d, step);
}

const char *check_obstacle(const struct thorough *t)
{
    if (t->d->interrupted)
        return CHECK_INTERRUPTED;
    if (t->obstacle)
        return t->obstacle;
    double timeout_ms = (double)t->reader.source.o.read_timeout / (double)ZC_NS_PER_MS;
    if (t->failed_ms > CHECK_FAILED_TIMEOUTS * timeout_ms)
        return "the failed checks have used up the time";
    return NULL;
}

static void check_run(struct thorough *t, const struct check *check)
{
    free(check_read_log(t));
    t->diagnosis = NULL;
    int64_t start = zc_now_ns();
    int r = check->run(t);
    double ms = zc_doc_ms(start);
    if (r == 0) {
        zc_doc_step(t->d, check->name, ZC_DOC_OK, ms, NULL, "%s", t->text.text);
    } else if (r == CHECK_UNTESTED) {
        zc_doc_step(t->d, check->name, ZC_DOC_UNTESTED, -1, NULL, "%s", t->text.text);
    } else {
        check = t->diagnosis ? t->diagnosis : check;
        check_report_failure(t, check, r, ms);
        t->obstacle = check->blocks;
        t->failed_ms += ms;
    }
    client_drop_unsent(&t->writer);
    client_drop_unsent(&t->rival);
}

void check_all(struct thorough *t, const char *group, const struct check *checks)
{
    zc_doc_group(t->d, group);
    for (const struct check *check = checks; check->name; check++) {
        const char *obstacle = check_obstacle(t);
        if (obstacle)
            zc_doc_step(t->d, check->name, ZC_DOC_UNTESTED, -1, NULL, "%s", obstacle);
        else
            check_run(t, check);
    }
}

struct batch {
    struct thorough *t;
    const void *items;
    check_item_fn *fn;
    atomic_bool failed;
};

static void batch_run(void *user, size_t i)
{
    struct batch *b = user;
    struct zc_error err = {0};
    if (!b->failed && b->fn(b->t, b->items, i, &err) < 0 && !atomic_exchange(&b->failed, true))
        b->t->text = err;
}

int check_each(struct thorough *t, const void *items, size_t n, check_item_fn *fn)
{
    struct batch b = {.t = t, .items = items, .fn = fn};
    if (n > 0)
        zc_thread_each(n, THOROUGH_PARALLEL, batch_run, &b);
    return b.failed ? t->text.code : 0;
}

int expect_data(struct thorough *t, const char *path, const void *data, size_t len,
                struct zc_error *err)
{
    zc_autobuf struct zc_buf got = {0};
    int r = client_load(&t->reader, path, 0, len + 1, &got, err);
    if (r < 0)
        zc_error_prefix(err, "on another client");
    else if (got.len != len || memcmp(got.p, data, len) != 0)
        r = zc_error_set(err, -EIO, "another client reads other bytes from '%s' than were written",
                         path);
    return r;
}

int expect_text(struct thorough *t, const char *path, const char *text)
{
    return expect_data(t, path, text, strlen(text), &t->text);
}

int expect_missing(struct thorough *t, const char *path)
{
    struct zc_node node;
    int r = client_stat(&t->reader, path, &node, &t->text);
    if (r == 0)
        return check_failed(t, "the store shows '%.300s', which should not exist", path);
    return r == -ENOENT ? 0 : r;
}
