/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The seeds' names. A lookup may block for as long as the resolver's timeouts add up to, so that it
 * has a thread that is detached and shares only this struct: whoever is the last to leave frees it.
 * Names are looked up again, since the nodes behind one change: often until there is an address,
 * then from time to time.
 */
#include "base/units.h"
#include "cluster/gossip/driver.h"
#include "base/log.h"
#include "base/thread.h"

#include <errno.h>
#include <fcntl.h>
#include <netdb.h>
#include <stdio.h>
#include <string.h>
#include <sys/eventfd.h>

#define AGAIN (30 * ZC_NS_PER_S)
#define AGAIN_SOON (2 * ZC_NS_PER_S)

struct seed {
    char *host;
    char port[8];
    struct zc_swim_addr *last; /* of the last lookup that did not fail */
    size_t last_n;
    bool told; /* that nobody knows it */
};

struct seeds {
    struct seed *names;
    size_t n;
    uint8_t family; /* length of this node's own address */
    int wake;
    pthread_mutex_t lock;
    pthread_cond_t cond;
    unsigned refs; /* under lock, as is all below */
    bool stop, fresh;
    struct zc_swim_addr *addrs;
    size_t addrs_n;
    char unknown[200]; /* names without an address */
};

static void free_names(struct seeds *s)
{
    for (size_t i = 0; i < s->n; i++) {
        free(s->names[i].host);
        free(s->names[i].last);
    }
    free(s->names);
}

static void unref(struct seeds *s)
{
    pthread_mutex_lock(&s->lock);
    bool last = --s->refs == 0;
    pthread_mutex_unlock(&s->lock);
    if (!last)
        return;
    free_names(s);
    free(s->addrs);
    close(s->wake);
    pthread_cond_destroy(&s->cond);
    pthread_mutex_destroy(&s->lock);
    free(s);
}

static void add(struct zc_swim_addr *list, size_t *n, const struct zc_swim_addr *addr)
{
    if (*n == ZC_SWIM_SEEDS_MAX)
        return;
    for (size_t i = 0; i < *n; i++)
        if (zc_swim_addr_eq(&list[i], addr))
            return;
    list[(*n)++] = *addr;
}

/* Takes what was found as the name's addresses. A name with both IPv4 and IPv6 stands for the same
   nodes twice: those of this node's own family are enough. */
static void keep(struct seed *name, const struct addrinfo *found, uint8_t family)
{
    size_t n = 0, most = 0;
    for (const struct addrinfo *a = found; a; a = a->ai_next)
        most++;
    struct zc_swim_addr *list = calloc(most ? most : 1, sizeof(*list));
    if (!list)
        return;
    for (const struct addrinfo *a = found; a; a = a->ai_next) {
        struct sockaddr_storage ss = {0};
        struct zc_swim_addr addr;
        memcpy(&ss, a->ai_addr, ZC_MIN((size_t)a->ai_addrlen, sizeof(ss)));
        if (addr_from_sockaddr(&ss, &addr))
            add(list, &n, &addr);
    }
    size_t own = 0;
    for (size_t i = 0; i < n; i++) {
        if (list[i].len == family)
            list[own++] = list[i];
    }
    free(name->last);
    name->last = list;
    name->last_n = own ? own : n;
}

/* The resolver does not know the name. It may come yet, as that of a service whose first node this is;
   it may also be mistyped. */
static void unresolved(struct seed *name, int e)
{
    zc_log_at(name->told || name->last_n ? ZC_LOG_INFO : ZC_LOG_WARN,
              "cluster: the name '%s' of --join cannot be resolved: %s; it is looked up again",
              name->host, gai_strerror(e));
    name->told = true;
}

static void list_unknown(const struct seeds *s, char *out, size_t size)
{
    size_t n = 0;
    out[0] = '\0';
    for (size_t i = 0; i < s->n && n < size; i++) {
        if (s->names[i].last_n == 0)
            n += (size_t)snprintf(out + n, size - n, "%s%s", n ? ", " : "", s->names[i].host);
    }
}

/* Looks all up; how many failed. The addresses of a name whose lookup fails are those of before: a
   resolver that fails does not take seeds away, and one name no others'. */
static unsigned look_up(const struct seeds *s, struct zc_swim_addr *list, size_t *n)
{
    const struct addrinfo want = {.ai_socktype = SOCK_DGRAM, .ai_flags = AI_NUMERICSERV};
    unsigned failed = 0;
    for (size_t i = 0; i < s->n; i++) {
        struct addrinfo *found = NULL;
        int e = getaddrinfo(s->names[i].host, s->names[i].port, &want, &found);
        if (e != 0) {
            unresolved(&s->names[i], e);
            failed++;
        } else {
            keep(&s->names[i], found, s->family);
            freeaddrinfo(found);
        }
        for (size_t k = 0; k < s->names[i].last_n; k++)
            add(list, n, &s->names[i].last[k]);
    }
    return failed;
}

static bool same(const struct seeds *s, const struct zc_swim_addr *list, size_t n)
{
    size_t found = 0;
    for (size_t i = 0; i < n; i++)
        for (size_t k = 0; k < s->addrs_n; k++)
            found += zc_swim_addr_eq(&list[i], &s->addrs[k]);
    return n == s->addrs_n && found == n;
}

static void *seeds_main(void *arg)
{
    struct seeds *s = arg;
    bool stop = false;
    int64_t pause = AGAIN_SOON;
    while (!stop) {
        size_t n = 0;
        struct zc_swim_addr *list = calloc(ZC_SWIM_SEEDS_MAX, sizeof(*list));
        unsigned failed = list ? look_up(s, list, &n) : 1;
        pthread_mutex_lock(&s->lock);
        list_unknown(s, s->unknown, sizeof(s->unknown));
        if (n > 0 && !same(s, list, n)) {
            free(s->addrs);
            s->addrs = zc_steal_ptr(&list);
            s->addrs_n = n;
            s->fresh = true;
        }
        free(list);
        if (s->fresh && eventfd_write(s->wake, 1) < 0)
            zc_warn("cluster: eventfd: %s", strerror(errno));
        /* A name that fails may be one that comes yet, or one that nobody will ever know. */
        pause = s->addrs_n == 0 ? AGAIN_SOON : failed ? ZC_MIN(2 * pause, AGAIN) : AGAIN;
        int64_t until = zc_now_ns() + pause;
        while (!s->stop && zc_cond_wait_until(&s->cond, &s->lock, until)) {
        }
        stop = s->stop;
        pthread_mutex_unlock(&s->lock);
    }
    unref(s);
    return NULL;
}

/* HOST, HOST:PORT, [IPV6], [IPV6]:PORT, or a bare IPv6 address. */
static int parse_one(const char *p, size_t n, struct seed *out, struct zc_error *err)
{
    const char *host = p, *end = p + n, *colon = NULL;
    size_t host_n = n;
    if (n > 0 && *p == '[') {
        const char *close = memchr(p, ']', n);
        if (!close || (close + 1 < end && close[1] != ':'))
            return zc_error_set(err, -EINVAL, "not an address: %.*s", (int)n, p);
        host = p + 1;
        host_n = (size_t)(close - host);
        colon = close + 1 < end ? close + 1 : NULL;
    } else {
        colon = memchr(p, ':', n);
        if (colon && memchr(colon + 1, ':', (size_t)(end - colon - 1)))
            colon = NULL;
        if (colon)
            host_n = (size_t)(colon - host);
    }
    uint64_t value = ZC_MEMBER_PORT;
    if (host_n == 0 ||
        (colon && zc_parse_uintn(colon + 1, (size_t)(end - colon - 1), 1, UINT16_MAX, &value) < 0))
        return zc_error_set(err, -EINVAL, "not HOST[:PORT]: %.*s", (int)n, p);
    *out = (struct seed){.host = strndup(host, host_n)};
    snprintf(out->port, sizeof(out->port), "%u", (uint16_t)value);
    return out->host ? 0 : zc_error_set(err, -ENOMEM, "no memory");
}

static int parse(struct seeds *s, const char *text, struct zc_error *err)
{
    for (const char *p = text; *p;) {
        size_t n = strcspn(p, ", ");
        if (n > 0) {
            if (!zc_resize(s->names, s->n + 1))
                return zc_error_set(err, -ENOMEM, "no memory");
            int r = parse_one(p, n, &s->names[s->n], err);
            if (r < 0)
                return r;
            s->n++;
        }
        p += n + (p[n] != '\0');
    }
    return 0;
}

int seeds_start(const char *text, uint8_t family, int wake, struct seeds **out,
                struct zc_error *err)
{
    struct seeds *s = calloc(1, sizeof(*s));
    if (!s)
        return zc_error_set(err, -ENOMEM, "no memory");
    zc_cond_init(&s->cond);
    pthread_mutex_init(&s->lock, NULL);
    s->refs = 1;
    s->family = family;
    s->wake = fcntl(wake, F_DUPFD_CLOEXEC, 0);
    int r = s->wake < 0 ? zc_error_set(err, -errno, "no descriptor") : parse(s, text, err);
    pthread_t thread;
    if (r == 0 && s->n > 0) {
        s->refs = 2;
        r = pthread_create(&thread, NULL, seeds_main, s);
        if (r == 0) {
            pthread_detach(thread);
        } else {
            s->refs = 1;
            r = zc_error_set(err, -r, "cannot start a thread: %s", strerror(r));
        }
    }
    if (r < 0) {
        unref(s);
        return r;
    }
    *out = s;
    return 0;
}

size_t seeds_resolve(const char *text, struct zc_swim_addr *out)
{
    struct seeds s = {0};
    size_t n = 0;
    if (parse(&s, text, NULL) == 0)
        look_up(&s, out, &n);
    free_names(&s);
    return n;
}

void seeds_stop(struct seeds *s)
{
    if (!s)
        return;
    pthread_mutex_lock(&s->lock);
    s->stop = true;
    pthread_cond_broadcast(&s->cond);
    pthread_mutex_unlock(&s->lock);
    unref(s);
}

int seeds_take(struct seeds *s, struct zc_swim_addr **out)
{
    int n = -1;
    pthread_mutex_lock(&s->lock);
    if (s->fresh) {
        struct zc_swim_addr *copy = malloc(s->addrs_n * sizeof(*copy));
        if (copy) {
            memcpy(copy, s->addrs, s->addrs_n * sizeof(*copy));
            *out = copy;
            n = (int)s->addrs_n;
            s->fresh = false;
        }
    }
    pthread_mutex_unlock(&s->lock);
    return n;
}

void seeds_unknown(struct seeds *s, char *out, size_t size)
{
    pthread_mutex_lock(&s->lock);
    snprintf(out, size, "%s", s->unknown);
    pthread_mutex_unlock(&s->lock);
}
