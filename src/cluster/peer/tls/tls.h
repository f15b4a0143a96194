/* SPDX-License-Identifier: Apache-2.0 */
/*
 * TLS certificates for authenticating peers, either loaded from files or derived from the cluster
 * key.
 *
 * With a cluster key, every node derives an identical certificate authority (an Ed25519 key from
 * the cluster key by HKDF-SHA256, RFC 5869). It uses that CA to sign a certificate for its own key
 * pair, which lasts as long as the process. One secret thus protects both gossip and data, and a
 * host without it cannot obtain a certificate. During a key rotation, the CAs of all keys are
 * trusted and the first key's CA signs. When the keys change, the certificates are derived again,
 * but the node keeps its key pair.
 *
 * A peer is trusted by its certificate alone, which need not contain its address. Node addresses
 * change, and gossip advertises each node's public key.
 *
 * Threads: any; the struct is read-only after it has been created.
 */
#ifndef ZC_PEER_TLS_H
#define ZC_PEER_TLS_H

#include "base/base.h"
#include "base/error.h"

#define ZC_PEER_SPKI 32

struct zc_peer_tls {
    char *cert, *key, *ca;      /* PEM, NUL-terminated; `ca` may hold several certificates */
    uint8_t spki[ZC_PEER_SPKI]; /* SHA-256 of the certificate's public key (SubjectPublicKeyInfo) */
};

/* Loads the PEM files and checks that they match each other and are currently valid for both a
 * server and a client. The `ca` file must include any intermediate CAs. Free the result with
 * zc_peer_tls_free. Returns 0, an error of open(2) such as -ENOENT, -EINVAL or -ENOMEM, with a
 * message that names the faulty file. */
int zc_peer_tls_load(const char *cert, const char *key, const char *ca, struct zc_peer_tls *out,
                     struct zc_error *err);
struct zc_peer_key {
    const uint8_t *p;
    size_t n;
};
/* Derives certificates from n cluster keys, of which the first signs. `id` is the node ID that the
 * certificate names. `own` is the node's private key in PEM, or NULL to generate one. Returns 0,
 * -EINVAL without keys, -EIO with OpenSSL's message, or -ENOMEM. */
int zc_peer_tls_derive(const struct zc_peer_key *keys, unsigned n, const uint8_t id[16],
                       const char *own, struct zc_peer_tls *out, struct zc_error *err);
/* Verifies that a client certificate (DER) is signed by a trusted CA and currently valid. Returns 0
 * or -EACCES. It takes tens of microseconds per CA. */
int zc_peer_tls_trusts(const struct zc_peer_tls *t, const void *der, size_t n);
/* Wipes the private key, frees the contents and zeroes the struct. */
void zc_peer_tls_free(struct zc_peer_tls *t);

#endif
