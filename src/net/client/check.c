/* SPDX-License-Identifier: Apache-2.0 */
/*
 * By the system's resolver, a plain socket and OpenSSL itself and not by libcurl, which would say
 * "it failed" where this says what it saw: the certificate's name and dates also when they are what
 * is wrong.
 */
#include "net/client/check.h"
#include "net/client/system_ca.h"
#include "base/text.h"

#include <arpa/inet.h>
#include <curl/curl.h>
#include <errno.h>
#include <netdb.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

/* ---- name and connection ---- */

/* As libcurl does, which asks nobody for such names. */
static bool check_is_local(const char *host)
{
    static const char local[] = "localhost";
    size_t n = strlen(host), len = sizeof(local) - 1;
    n -= n && host[n - 1] == '.';
    return n >= len && strncasecmp(host + n - len, local, len) == 0 &&
           (n == len || host[n - len - 1] == '.');
}

static int check_lookup(const char *host, struct zc_check_addr *out, int most, struct zc_error *err)
{
    const struct addrinfo hints = {.ai_socktype = SOCK_STREAM, .ai_flags = AI_ADDRCONFIG};
    struct addrinfo *list = NULL;
    int n = 0, r = getaddrinfo(host, NULL, &hints, &list);
    if (r == EAI_NONAME || r == EAI_ADDRFAMILY) /* an address of a family that is not set up */
        r = getaddrinfo(host, NULL, &(struct addrinfo){.ai_socktype = SOCK_STREAM}, &list);
    if (r != 0)
        return zc_error_set(err, -EHOSTUNREACH, "%s",
                            r == EAI_SYSTEM ? strerror(errno) : gai_strerror(r));
    for (struct addrinfo *a = list; a && n < most; a = a->ai_next) {
        struct zc_check_addr *o = &out[n];
        if (a->ai_addrlen > sizeof(o->sa) ||
            getnameinfo(a->ai_addr, a->ai_addrlen, o->text, sizeof(o->text), NULL, 0,
                        NI_NUMERICHOST) != 0)
            continue;
        memcpy(&o->sa, a->ai_addr, a->ai_addrlen);
        o->len = a->ai_addrlen;
        n++;
    }
    freeaddrinfo(list);
    return n ? n : zc_error_set(err, -EHOSTUNREACH, "the name has no address");
}

int zc_check_resolve(const struct zc_url *t, struct zc_check_addr out[ZC_CHECK_ADDRS],
                     struct zc_error *err)
{
    if (!check_is_local(t->host))
        return check_lookup(t->host, out, ZC_CHECK_ADDRS, err);
    int n = check_lookup("127.0.0.1", out, 1, err);
    int more = n < 0 ? n : check_lookup("::1", out + n, 1, err);
    return more < 0 ? n : n + more;
}

/* 0 once the descriptor is ready, -ETIMEDOUT. */
static int check_wait(int fd, short events, int64_t until_ns)
{
    for (;;) {
        struct pollfd p = {.fd = fd, .events = events};
        int64_t left = until_ns - zc_now_ns();
        if (left <= 0)
            return -ETIMEDOUT;
        int n = poll(&p, 1, (int)(left / ZC_NS_PER_MS) + 1);
        if (n > 0)
            return 0;
        if (n < 0 && errno != EINTR)
            return -errno;
    }
}

int zc_check_connect(const struct zc_check_addr *a, unsigned port, int64_t timeout_ns)
{
    struct sockaddr_storage sa = a->sa;
    zc_autoclose int fd = socket(sa.ss_family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    int err = 0;
    socklen_t len = sizeof(err);
    if (fd < 0)
        return -errno;
    if (sa.ss_family == AF_INET6)
        ((struct sockaddr_in6 *)&sa)->sin6_port = htons((uint16_t)port);
    else
        ((struct sockaddr_in *)&sa)->sin_port = htons((uint16_t)port);
    if (connect(fd, (struct sockaddr *)&sa, a->len) < 0 && errno != EINPROGRESS)
        return -errno;
    int r = check_wait(fd, POLLOUT, zc_now_ns() + timeout_ns);
    if (r == 0 && getsockopt(fd, SOL_SOCKET, SO_ERROR, &err, &len) == 0)
        r = -err;
    return r < 0 ? r : zc_steal_fd(&fd);
}

/* ---- TLS ---- */

static int64_t check_time(const ASN1_TIME *t)
{
    struct tm tm;
    return ASN1_TIME_to_tm(t, &tm) == 1 ? (int64_t)timegm(&tm) : 0;
}

static void check_name(const X509_NAME *name, char *out, size_t n)
{
    out[0] = '\0';
    if (X509_NAME_get_text_by_NID((X509_NAME *)name, NID_commonName, out, (int)n) <= 0)
        X509_NAME_oneline(name, out, (int)n);
    zc_text_one_line(out);
}

static void check_names(const X509 *cert, char *out, size_t n)
{
    GENERAL_NAMES *list = X509_get_ext_d2i(cert, NID_subject_alt_name, NULL, NULL);
    size_t at = 0;
    out[0] = '\0';
    for (int i = 0; list && i < sk_GENERAL_NAME_num(list) && at < n; i++) {
        const GENERAL_NAME *g = sk_GENERAL_NAME_value(list, i);
        char text[260] = "";
        if (g->type == GEN_DNS)
            snprintf(text, sizeof(text), "%.*s", ASN1_STRING_length(g->d.dNSName),
                     (const char *)ASN1_STRING_get0_data(g->d.dNSName));
        else if (g->type == GEN_IPADD && ASN1_STRING_length(g->d.iPAddress) == 4)
            inet_ntop(AF_INET, ASN1_STRING_get0_data(g->d.iPAddress), text, sizeof(text));
        else if (g->type == GEN_IPADD && ASN1_STRING_length(g->d.iPAddress) == 16)
            inet_ntop(AF_INET6, ASN1_STRING_get0_data(g->d.iPAddress), text, sizeof(text));
        zc_text_one_line(text);
        if (text[0]) {
            int k = snprintf(out + at, n - at, "%s%s", at ? ", " : "", text);
            at += k > 0 ? (size_t)k : 0;
        }
    }
    GENERAL_NAMES_free(list);
}

static enum zc_check_cert check_verdict(long v)
{
    switch (v) {
    case X509_V_OK:
        return ZC_CERT_OK;
    case X509_V_ERR_CERT_HAS_EXPIRED:
        return ZC_CERT_EXPIRED;
    case X509_V_ERR_CERT_NOT_YET_VALID:
        return ZC_CERT_EARLY;
    case X509_V_ERR_HOSTNAME_MISMATCH:
    case X509_V_ERR_IP_ADDRESS_MISMATCH:
        return ZC_CERT_NAME;
    case X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT:
    case X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN:
    case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT:
    case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY:
    case X509_V_ERR_UNABLE_TO_VERIFY_LEAF_SIGNATURE:
    case X509_V_ERR_CERT_UNTRUSTED:
        return ZC_CERT_AUTHORITY;
    default:
        return ZC_CERT_OTHER;
    }
}

/* The handshake goes on whatever is found; the verdict is asked for afterwards. */
static int check_verify(int ok, X509_STORE_CTX *ctx)
{
    return 1;
}

static int check_handshake(SSL *ssl, int fd, int64_t until_ns, struct zc_error *err)
{
    for (;;) {
        ERR_clear_error();
        int r = SSL_connect(ssl);
        if (r == 1)
            return 0;
        int want = SSL_get_error(ssl, r);
        if (want == SSL_ERROR_WANT_READ || want == SSL_ERROR_WANT_WRITE) {
            r = check_wait(fd, want == SSL_ERROR_WANT_READ ? POLLIN : POLLOUT, until_ns);
            if (r == 0)
                continue;
            return zc_error_set(err, r, "the handshake timed out");
        }
        const char *words = ERR_reason_error_string(ERR_peek_error());
        return zc_error_set(err, -EPROTO, "%s",
                            words ? words : "the connection was closed in the handshake");
    }
}

static int check_setup(SSL_CTX *ctx, SSL *ssl, int fd, const struct zc_url *t)
{
    unsigned char ip[16];
    bool is_ip = inet_pton(AF_INET, t->host, ip) == 1 || inet_pton(AF_INET6, t->host, ip) == 1;
    SSL_set_verify(ssl, SSL_VERIFY_PEER, check_verify);
    if (SSL_set_fd(ssl, fd) != 1)
        return -ENOMEM;
    if (is_ip)
        return X509_VERIFY_PARAM_set1_ip_asc(SSL_get0_param(ssl), t->host) == 1 ? 0 : -ENOMEM;
    return SSL_set_tlsext_host_name(ssl, t->host) == 1 && SSL_set1_host(ssl, t->host) == 1
               ? 0
               : -ENOMEM;
}

static bool check_trust_pem(SSL_CTX *ctx, const char *pem)
{
    BIO *b = BIO_new_mem_buf(pem, -1);
    X509 *cert;
    bool any = false;
    while (b && (cert = PEM_read_bio_X509(b, NULL, NULL, NULL))) {
        any |= X509_STORE_add_cert(SSL_CTX_get_cert_store(ctx), cert) == 1;
        X509_free(cert);
    }
    BIO_free(b);
    return any;
}

/* Trusts the same authorities as requests do. */
static bool check_trust(SSL_CTX *ctx, const struct zc_net_tls *tls)
{
    const char *bundle = tls->ca_bundle;
    /* As libcurl does: an authority need not be signed by one that is trusted. */
    X509_STORE_set_flags(SSL_CTX_get_cert_store(ctx), X509_V_FLAG_PARTIAL_CHAIN);
    if (tls->ca_pem)
        return check_trust_pem(ctx, tls->ca_pem);
    if (bundle)
        return SSL_CTX_load_verify_file(ctx, bundle) == 1;
    struct net_system_ca ca = net_system_ca();
    return SSL_CTX_load_verify_locations(ctx, ca.bundle, ca.directory) == 1;
}

int zc_check_tls(int fd, const struct zc_url *t, const struct zc_net_tls *tls, int64_t timeout_ns,
                 struct zc_check_tls *out, struct zc_error *err)
{
    SSL_CTX *ctx = SSL_CTX_new(TLS_client_method());
    SSL *ssl = NULL;
    int r = -ENOMEM;
    *out = (struct zc_check_tls){0};
    if (!ctx)
        return zc_error_set(err, r, "out of memory");
    if (!check_trust(ctx, tls)) {
        SSL_CTX_free(ctx);
        return zc_error_set(err, -EINVAL,
                            "no certificate can be read from %s: save it as PEM, in UTF-8",
                            tls->ca_bundle ? tls->ca_bundle : "the system's directory");
    }
    ssl = SSL_new(ctx);
    r = ssl ? check_setup(ctx, ssl, fd, t) : -ENOMEM;
    if (r == 0)
        r = check_handshake(ssl, fd, zc_now_ns() + timeout_ns, err);
    else
        zc_error_set(err, r, "out of memory");
    X509 *cert = r == 0 ? SSL_get0_peer_certificate(ssl) : NULL;
    if (cert) {
        long v = SSL_get_verify_result(ssl);
        snprintf(out->version, sizeof(out->version), "%s", SSL_get_version(ssl));
        out->cert = check_verdict(v);
        snprintf(out->message, sizeof(out->message), "%s", X509_verify_cert_error_string(v));
        check_name(X509_get_subject_name(cert), out->subject, sizeof(out->subject));
        check_name(X509_get_issuer_name(cert), out->issuer, sizeof(out->issuer));
        check_names(cert, out->names, sizeof(out->names));
        out->not_before_s = check_time(X509_get0_notBefore(cert));
        out->not_after_s = check_time(X509_get0_notAfter(cert));
    }
    if (r == 0)
        SSL_shutdown(ssl);
    SSL_free(ssl);
    SSL_CTX_free(ctx);
    return r;
}
