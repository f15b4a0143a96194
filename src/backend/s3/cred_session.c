/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Session credentials for directory buckets (S3 Express One Zone).
 *
 * With ordinary credentials, the store authorizes every request, which takes longer than the
 * request itself. CreateSession authorizes once and returns credentials for five minutes. Requests
 * use a session when one is available. At startup, or if no session can be created, they use the
 * ordinary credentials, so no request waits for a session.
 */
#include "backend/aws/provider.h"
#include "backend/s3/internal.h"

#include <errno.h>
#include <stdio.h>

#define SESSION_TIMEOUT_NS (5 * ZC_NS_PER_S)
/* Used as early_ns of the placeholder credentials, which makes the pause after a failed
 * CreateSession long. */
#define SESSION_RETRY_NS (300 * ZC_NS_PER_S)

struct session {
    struct s3_provider p;
    struct s3 *s;
    struct s3_ctx x;
    bool begun;
};

static int session_create(struct session *se, struct s3_keys *keys, struct s3_keys **out,
                          struct zc_error *why)
{
    const struct s3_address *place = atomic_load_explicit(&se->s->address, memory_order_acquire);
    zc_autofree char *url = zc_text_format("%s/?session=", place->base);
    zc_autorequest struct s3_cred_request a = {.name = "CreateSession",
                                               .format = S3_CRED_ANY,
                                               .method = "GET",
                                               .url = url,
                                               .keys = keys,
                                               .region = place->region,
                                               .service = se->s->where.signs_as,
                                               .timeout_ns = SESSION_TIMEOUT_NS,
                                               .attempts = 1};
    struct s3_xml_error e;
    struct s3_fields f = {0};
    char source[400];
    se->x.skew_ns = atomic_load(&se->s->skew_ns);
    int r =
        url ? s3_cred_request_any(&se->x, &a, why) : zc_error_set(why, -ENOMEM, "out of memory");
    if (r < 0)
        return r;
    if (a.status != 200) {
        s3_xml_error_parse(a.text, a.len, &e);
        return zc_error_set(why, -EAGAIN, "CreateSession at %.200s answers HTTP %d%s%s", url,
                            a.status, e.code[0] ? " " : "", e.code);
    }
    r = s3_decode_sts(a.text, a.len, &f, why);
    if (r < 0)
        return r;
    snprintf(source, sizeof(source), "a session for access key %.100s from %.200s", keys->id,
             keys->source);
    r = s3_fields_keys(&f, a.skew_ns, source, out, why);
    if (r == 0)
        (*out)->session = true;
    return r;
}

/* Loads session credentials. The first call returns an expired placeholder, so that mounting does
 * not block and the first request triggers a background renewal. */
static int session_load(struct s3_provider *p, struct s3_keys **out, struct zc_error *why)
{
    struct session *se = zc_container_of(p, struct session, p);
    if (!se->begun) {
        se->begun = true;
        *out = s3_keys_new("none", "none", NULL, 1, "no session");
        if (!*out)
            return zc_error_set(why, -ENOMEM, "out of memory");
        (*out)->renew_margin_ns = SESSION_RETRY_NS;
        return 0;
    }
    struct s3_keys *keys = s3_creds_get(se->s->creds);
    int r = session_create(se, keys, out, why);
    s3_keys_unref(keys);
    return r;
}

static void session_free(struct s3_provider *p)
{
    free(zc_container_of(p, struct session, p));
}

int s3_sessions_new(struct s3 *s, struct zc_error *err)
{
    struct session *se = calloc(1, sizeof(*se));
    if (se)
        *se = (struct session){
            .p = {.load = session_load, .free = session_free, .caller = &se->x.caller},
            .s = s,
            .x = {ZC_CALLER(s->net), s->tls}};
    return s3_creds_new(se ? &se->p : NULL, &s->sessions, err);
}
