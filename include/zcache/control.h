/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The control API of a running daemon: HTTP/1.1 over a Unix socket, with JSON bodies.
 *
 * The socket of a mount point is <run dir>/zcache/<32 hex digits>.sock. For root, the run dir is
 * /run if that is writable. For other users it is $XDG_RUNTIME_DIR if they own that directory.
 * Otherwise it is /tmp/zcache-<uid>. The digits are the XXH3-128 hash of the mount point's absolute
 * path, or of /proc/<pid>/fd/<n> for a daemon whose mount point was given as /dev/fd/<n>. `zcache
 * status --json` without a mount point lists all mounts. An error response has a status of 400 or
 * above and the body {"error": "message", "cause": "name"}. The message is for people. The cause is
 * "unknown-option", "invalid-option", "no-program" (an upgrade finds no executable) or "other"; treat
 * any other name as "other". Paths are relative to the mount point.
 *
 * The socket of a server (`zcache serve`) is <run dir>/zcache/@<name>.sock.
 *
 * Only the mounting user and root may connect. With --allow-other, other users may connect too, and
 * may use all operations except those that free, add or remove something.
 *
 * A Kubernetes pod with a control volume has the socket /run/zcache/pod.sock of the CSI driver. It
 * serves GET status, which returns only "version" and the caller's "sources", and cached, warm, follow,
 * locate and refresh without "cluster". A path begins with the root of its volume in
 * /proc/self/mountinfo. A request has at most 512 KiB. After the status 429 or 503, or a lost
 * connection, try again later. The driver adds "confined": true to its own requests, with which a
 * component "." of a path keeps a tenant's symbolic links inside the directory before it. A
 * confined warm request downloads nothing if its files do not fit the cache.
 *
 * The operations cached and locate, and a confined refresh, stop when their client closes the
 * connection. For a confined request, a shutdown of the client's sending side has the same effect.
 */
#ifndef ZCACHE_CONTROL_H
#define ZCACHE_CONTROL_H

/* GET returns the JSON object that `zcache status --json MOUNTPOINT` prints. POST {"paths": [...]}
 * returns {"files": [...]}, which says how much of each file is cached. Paths that are not files
 * are omitted. */
#define ZCACHE_CONTROL_STATUS "/v1/status"

/* POST {"paths": [...]} returns {"paths": [...]}, with the objects that `zcache status --cached
 * --json` prints: how much of each file or directory tree is cached on this node. Directories are
 * listed if necessary. The object of a path that cannot be examined has an "error". */
#define ZCACHE_CONTROL_CACHED "/v1/cached"

/* GET queries all nodes and returns the JSON object that `zcache status --cluster --json
 * MOUNTPOINT` prints. POST {"paths": [...]} also reports how much data lies below these paths and
 * how much of it is cached. */
#define ZCACHE_CONTROL_CLUSTER "/v1/cluster"

/* POST {"paths": [...]} returns the owners of these files without opening them; see
 * zcache-locate(1). The response is {"self": N, "nodes": [{"id", "name"}...], "owners": [...]}.
 * "self" is this node's index in "nodes", or null outside a cluster. "owners" has one element for
 * each path: an index, null for a file without a single owner, or {"error"} for a path that names no
 * file. If the store fails, so does the whole request. */
#define ZCACHE_CONTROL_LOCATE "/v1/locate"

/* A warm, free or refresh request with "cluster": true runs on all nodes of the cluster. The work of
 * warming is divided among the nodes. */

/* POST {"paths": [...], "parallel": N} downloads files into the cache. The response is a stream of
 * progress reports, one JSON object per line; the last report has "finished": true. Closing the
 * connection cancels the job. "gone" counts files that were evicted again before the job finished.
 * "cache_full" means that the job has stopped for that reason; "needed_bytes" and "available_bytes"
 * give the sizes. "listing_age_ns" is at least the age of the oldest listing that the job has used;
 * it ignores frozen sources, and is absent if there is no such listing.
 * A path list that is too long for one request is split into several jobs: each later request
 * passes the first job's "mark": N, so that "gone" also covers the files of the earlier jobs.
 * The members about symbolic links are those of "paths" in zcache-status(1). */
#define ZCACHE_CONTROL_WARM "/v1/warm"

/* POST {"paths": [...], "parallel": N} starts a job that prefetches these files for a reader that
 * opens them in this order. The response is one JSON object: "job" is the number of the new job,
 * "waiting" counts the paths that the job has not reached yet, and "read" counts the files that the
 * reader has opened. POST {"job": N, "paths": [...]} appends paths, with "last": true if no more
 * follow. The daemon responds as soon as the job can accept more paths, or after half a second. The
 * job ends with "finished": true when the reader reaches the end of the list, or after 10 s without
 * a request for the job. */
#define ZCACHE_CONTROL_FOLLOW "/v1/follow"

/* POST {"paths": [...]} evicts these paths from the cache. The response is one JSON object that
 * reports the evicted data, with an "error" member if some data could not be evicted. */
#define ZCACHE_CONTROL_FREE "/v1/free"

/* POST {"paths": [...]} responds with {} once the names at and below these paths are current; see
 * zcache-refresh(1). */
#define ZCACHE_CONTROL_REFRESH "/v1/refresh"

/* POST {"paths": [...], "replicas": N} pins the paths, and responds with {"ids": [...]} before their
 * data is cached. "replicas" is optional. Unpinning takes only "paths". The response has a
 * "warning" if a repeated pin could not be refreshed, and counts links as a pin's status does. */
#define ZCACHE_CONTROL_PIN "/v1/pin"
#define ZCACHE_CONTROL_UNPIN "/v1/unpin"
/* GET returns {"pins": [...]}, with the same objects as in the status, summed over the cluster. */
#define ZCACHE_CONTROL_PINS "/v1/pins"

/* GET returns {"sources": [...]}, with the same objects as in the status. */
#define ZCACHE_CONTROL_SOURCES "/v1/sources"

/* POST {"path": "/a", "source": "s3://b/c", "options": {"region": "x", "requester-pays": true}}
 * adds a source to the mount. The options have the names that `zcache mount` uses. The response is
 * the list of sources, plus a "note" if the request looks like a mistake. */
#define ZCACHE_CONTROL_SOURCE_ADD "/v1/sources/add"

/* POST {"path": "/a", "force": true} removes the source at that path and returns the list of
 * sources. */
#define ZCACHE_CONTROL_SOURCE_REMOVE "/v1/sources/remove"

/* GET lists the staged files, which applications have written and the store does not have yet:
 * {"files": [{"id", "path", "source", "file", "size", "sent", "away", "age_s", "writing",
 * "uploading", "left", "superseded", "error"}...]}. "superseded" is true for an incomplete file that
 * a later change has made obsolete. "file" is the local staging file. "away" counts the bytes
 * that are missing from the staging file and exist only in the store. "uploading" is true from the
 * request to store the file until that succeeds or fails. "left" is true for a file that an earlier
 * mount left behind. A file with "left" or "error" may be uploading too. In a mount of several
 * sources, "credentials" has the options that select the credentials of the file's source.
 * "state" is one of the states in zcache-staged(1).
 * "undone_deletions": [{"id", "source", "path"}...] is present if unlinked or renamed files stay in
 * the store, and "lost_writes", of the same form, if failed or interrupted writes have left no staged
 * file.
 * "saving_attributes" is present beside "files" while an unmount waits for --persist-attributes. */
#define ZCACHE_CONTROL_STAGED "/v1/staged"

/* POST {"id": "..."} uploads one staged file immediately. When the upload is complete, the response
 * is the list of staged files, with "replaced": {"size", "age_s"} if a quarantined file has
 * overwritten one in the store. Without "id", it uploads the files in the state "complete", but
 * keeps any newer version in the store; the files that fail stay in the list. */
#define ZCACHE_CONTROL_STAGED_RETRY "/v1/staged/retry"

/* POST {"id": "..."} discards the data of one staged file, or gives up one lost change, and returns
 * the list of staged files. */
#define ZCACHE_CONTROL_STAGED_DROP "/v1/staged/drop"

/* GET returns a metadata snapshot of all sources, for use with --snapshot. The daemon responds
 * after it has listed all directories. */
#define ZCACHE_CONTROL_SNAPSHOT "/v1/snapshot"
/* POST {"path": "/data"} does the same for the sources at or below that path. */
#define ZCACHE_CONTROL_SOURCE_SNAPSHOT "/v1/sources/snapshot"

/* POST {"program": "/usr/bin/zcache", "timeout_s": 60} hands the mount over to a new daemon while
 * the mount is in use. "program" defaults to the path that the daemon was started from; "current":
 * true in the response means that the daemon already runs that executable. After the handover the
 * socket belongs to the new daemon, and the response may be truncated. A client that finds a
 * different process on the socket knows that the upgrade succeeded. */
#define ZCACHE_CONTROL_UPGRADE "/v1/upgrade"

#endif
