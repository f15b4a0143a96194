/* SPDX-License-Identifier: Apache-2.0 */
/* Source identities: the canonical names by which caches and other nodes identify a source's
 * data. */
#ifndef ZC_DAEMON_IDENTITY_H
#define ZC_DAEMON_IDENTITY_H

/* Returns the identity of a source, which the caller frees, or NULL if memory is exhausted. `url`
 * is the source's URL from its backend. `service` is the store's endpoint, or NULL if the URL
 * already names it. Spellings that differ in case, a trailing slash or a default port give the same
 * identity. A URL that is already in normal form must stay unchanged, because kept caches and other
 * releases identify the source by that text. */
char *zc_source_identity(const char *url, const char *service);
/* Returns the identity that the first release used: the URLs exactly as the user spelled them. */
char *zc_source_identity_as_spelled(const char *url, const char *service);

/* Returns the name of the cache of a mount with only this source, which the caller frees, or NULL
 * without memory. It has the revision in place of the commit, which may be "", so that a moving
 * branch does not leave one kept cache per commit. */
char *zc_identity_cache_name(const char *identity, const char *commit, const char *revision);

/* Returns the endpoint within the identity of a source with this URL and cache scope (or NULL), or
 * "" if the URL alone names the store. */
const char *zc_identity_endpoint(const char *identity, const char *url, const char *scope);

#endif
