/* SPDX-License-Identifier: Apache-2.0 */
/*
 * An option that is accepted does something: what would have no effect is refused, since a silently
 * ignored option is found out in production.
 */
#include "config/options/mountopts.h"
#include "config/options/clusteropts.h"
#include "config/options/gateopts.h"

#include "base/log.h"
#include "base/units.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#define AT(field) offsetof(struct zc_mount_opts, field)
#define SECOND ((uint64_t)ZC_NS_PER_S)

enum mount_group {
    GROUP_GENERAL,
    GROUP_S3,
    GROUP_CLOUDS,
    GROUP_HDFS,
    GROUP_HUB,
    GROUP_TLS,
    GROUP_CACHE,
    GROUP_METADATA,
    GROUP_WRITING,
    GROUP_ACCESS,
    GROUP_CLUSTER,
    GROUP_GATEWAYS,
    GROUP_TUNING,
    GROUP_LOGGING,
};

static const char *const mount_groups[] = {
    [GROUP_GENERAL] = "Options",
    [GROUP_S3] = "S3",
    [GROUP_CLOUDS] = "Google Cloud Storage and Azure",
    [GROUP_HDFS] = "HDFS",
    [GROUP_HUB] = "Hugging Face Hub",
    [GROUP_TLS] = "Connections to the store",
    [GROUP_CACHE] = "Cache",
    [GROUP_METADATA] = "Metadata",
    [GROUP_WRITING] = "Writing",
    [GROUP_ACCESS] = "Permissions",
    [GROUP_CLUSTER] = "Cluster",
    [GROUP_GATEWAYS] = "Gateways",
    [GROUP_TUNING] = "Performance and limits",
    [GROUP_LOGGING] = "Logging",
    NULL,
};

static const struct zc_opt mount_rows[] = {
    /* What each source may have for itself comes first: zc_source_table is the beginning. */
    {"region", 0, ZC_OPT_STRING, AT(region), "REGION",
     "Region of the bucket. Default: AWS_REGION, AWS_DEFAULT_REGION, the profile's, that of this "
     "EC2 instance, us-east-1.",
     .flags = ZC_OPT_SOURCE | ZC_OPT_KINDS, .group = GROUP_S3},
    {"endpoint-url", 0, ZC_OPT_STRING, AT(endpoint_url), "URL",
     "URL of the S3 service, such as https://s3.example.org:9000. Default: AWS_ENDPOINT_URL_S3, "
     "AWS_ENDPOINT_URL, or Amazon's endpoint for the region.",
     .flags = ZC_OPT_SOURCE | ZC_OPT_KINDS, .group = GROUP_S3,
     .brief = "URL of an S3 service other than Amazon's"},
    {"force-path-style", 0, ZC_OPT_FLAG, AT(force_path_style), NULL,
     "Use path-style instead of virtual-hosted addressing.", .flags = ZC_OPT_SOURCE | ZC_OPT_KINDS,
     .group = GROUP_S3},
    {"profile", 0, ZC_OPT_STRING, AT(profile), "NAME",
     "Profile of the AWS configuration and credentials files. Default: AWS_PROFILE, 'default'.",
     .flags = ZC_OPT_SOURCE | ZC_OPT_KINDS, .group = GROUP_S3,
     .brief = "AWS profile to take credentials from"},
    {"no-sign-request", 0, ZC_OPT_FLAG, AT(no_sign_request), NULL,
     "Send requests without credentials, for public buckets.",
     .flags = ZC_OPT_SOURCE | ZC_OPT_KINDS, .group = GROUP_S3,
     .brief = "Read a public bucket without credentials"},
    {"requester-pays", 0, ZC_OPT_FLAG, AT(requester_pays), NULL,
     "Agree to be charged for the requests.", .flags = ZC_OPT_SOURCE | ZC_OPT_KINDS,
     .group = GROUP_S3},
    {"expected-bucket-owner", 0, ZC_OPT_STRING, AT(expected_bucket_owner), "ACCOUNT",
     "Fail unless this account owns the bucket.", .flags = ZC_OPT_SOURCE | ZC_OPT_KINDS,
     .group = GROUP_S3},
    {"version-at", 0, ZC_OPT_STRING, AT(version_at), "TIME",
     "Show a versioned bucket as of this time, such as 2026-12-24 or 2026-12-24T18:00:00Z.",
     .flags = ZC_OPT_SOURCE | ZC_OPT_KINDS, .group = GROUP_S3},
    {"persist-attributes", 0, ZC_OPT_FLAG, AT(persist_attributes), NULL,
     "Keep executable bits and modification times for other mounts, in the source's object "
     ".zcache/attributes.",
     .flags = ZC_OPT_SOURCE | ZC_OPT_KINDS, .group = GROUP_S3},
    {"sse-c-key", 0, ZC_OPT_PATH, AT(sse_c_key), "FILE",
     "File with the customer-provided encryption key (SSE-C): 32 bytes, raw or in base64.",
     .flags = ZC_OPT_SOURCE | ZC_OPT_KINDS, .group = GROUP_S3},
    {"storage-class", 0, ZC_OPT_STRING, AT(storage_class), "CLASS",
     "With --writable: storage class of new objects, such as STANDARD_IA. Default: the bucket's.",
     .flags = ZC_OPT_SOURCE | ZC_OPT_KINDS, .group = GROUP_S3},
    {"sse", 0, ZC_OPT_STRING, AT(sse), "METHOD",
     "With --writable: server-side encryption of new objects: AES256, aws:kms or aws:kms:dsse. "
     "Default: the bucket's.",
     .flags = ZC_OPT_SOURCE | ZC_OPT_KINDS, .group = GROUP_S3},
    {"sse-kms-key-id", 0, ZC_OPT_STRING, AT(sse_kms_key_id), "KEY",
     "KMS key for --sse aws:kms. Default: the account's.", .flags = ZC_OPT_SOURCE | ZC_OPT_KINDS,
     .group = GROUP_S3},
    {"acl", 0, ZC_OPT_STRING, AT(acl), "ACL",
     "With --writable: canned ACL of new objects, such as bucket-owner-full-control. Default: "
     "none.",
     .flags = ZC_OPT_SOURCE | ZC_OPT_KINDS, .group = GROUP_S3},
    {"sign-payload", 0, ZC_OPT_FLAG, AT(sign_payload), NULL,
     "With --writable and without TLS: sign the payload of uploads. Default: send a checksum, "
     "which costs a tenth as much, if the store verifies it.",
     .flags = ZC_OPT_TUNING | ZC_OPT_SOURCE | ZC_OPT_KINDS, .group = GROUP_S3},
    {"ca-bundle", 0, ZC_OPT_PATH, AT(ca_bundle), "FILE",
     "PEM file of trusted certificate authorities. Default: AWS_CA_BUNDLE for S3, otherwise the "
     "system's.",
     .flags = ZC_OPT_SOURCE | ZC_OPT_KINDS, .group = GROUP_TLS},
    {"no-verify-ssl", 0, ZC_OPT_FLAG, AT(no_verify_ssl), NULL,
     "Do not check the server's certificate. Anyone between this machine and the server can then "
     "read and change the data.",
     .flags = ZC_OPT_SOURCE | ZC_OPT_KINDS, .group = GROUP_TLS},
    {"redirect-endpoints", 0, ZC_OPT_STRING, AT(redirect_endpoints), "URL,...",
     "The only other servers to which the store may redirect, or 'none'. Default: any.",
     .flags = ZC_OPT_SOURCE | ZC_OPT_KINDS, .group = GROUP_TLS},
    {"gcs-credentials", 0, ZC_OPT_PATH, AT(gcs_credentials), "FILE",
     "Google credential file in JSON. Default: the Application Default Credentials.",
     .flags = ZC_OPT_SOURCE | ZC_OPT_KINDS, .group = GROUP_CLOUDS},
    {"gcs-billing-project", 0, ZC_OPT_STRING, AT(gcs_billing_project), "PROJECT",
     "Project that pays for reading a Requester Pays bucket.",
     .flags = ZC_OPT_SOURCE | ZC_OPT_KINDS, .group = GROUP_CLOUDS},
    {"gcs-endpoint", 0, ZC_OPT_STRING, AT(gcs_endpoint), "URL",
     "URL of Cloud Storage. Default: STORAGE_EMULATOR_HOST, or Google's.",
     .flags = ZC_OPT_SOURCE | ZC_OPT_KINDS, .group = GROUP_CLOUDS},
    {"azure-account", 0, ZC_OPT_STRING, AT(azure_account), "NAME",
     "Storage account. Default: that of the URL or the credentials, or AZURE_STORAGE_ACCOUNT.",
     .flags = ZC_OPT_SOURCE | ZC_OPT_KINDS, .group = GROUP_CLOUDS},
    {"azure-credentials", 0, ZC_OPT_PATH, AT(azure_credentials), "FILE",
     "File with an account key, a SAS token, a connection string or a service principal.",
     .flags = ZC_OPT_SOURCE | ZC_OPT_KINDS, .group = GROUP_CLOUDS},
    {"azure-endpoint", 0, ZC_OPT_STRING, AT(azure_endpoint), "URL",
     "URL of the account's Blob service. Default: that of the connection string, "
     "AZURE_STORAGE_BLOB_ENDPOINT, or Azure's.",
     .flags = ZC_OPT_SOURCE | ZC_OPT_KINDS, .group = GROUP_CLOUDS},
    {"hadoop-conf", 0, ZC_OPT_PATH, AT(hadoop_conf), "DIR",
     "Directory of core-site.xml and hdfs-site.xml, for hdfs:// sources. Default: HADOOP_CONF_DIR, "
     "this machine's configuration.",
     .flags = ZC_OPT_SOURCE | ZC_OPT_KINDS, .group = GROUP_HDFS},
    {"hdfs-user", 0, ZC_OPT_STRING, AT(hdfs_user), "NAME",
     "User name on a cluster without Kerberos. Default: HADOOP_USER_NAME, the mounting user.",
     .flags = ZC_OPT_SOURCE | ZC_OPT_KINDS, .group = GROUP_HDFS},
    {"hdfs-keytab", 0, ZC_OPT_PATH, AT(hdfs_keytab), "FILE",
     "Log in with Kerberos from this keytab. Default: the ticket cache (kinit).",
     .flags = ZC_OPT_SOURCE | ZC_OPT_KINDS, .group = GROUP_HDFS},
    {"hdfs-principal", 0, ZC_OPT_STRING, AT(hdfs_principal), "NAME",
     "Log in with Kerberos as this principal. Default: the first one of the keytab or ticket "
     "cache.",
     .flags = ZC_OPT_SOURCE | ZC_OPT_KINDS, .group = GROUP_HDFS},
    {"hdfs-token", 0, ZC_OPT_PATH, AT(hdfs_token), "FILE",
     "File with a delegation token, instead of a Kerberos login. Default: "
     "HADOOP_TOKEN_FILE_LOCATION.",
     .flags = ZC_OPT_SOURCE | ZC_OPT_KINDS, .group = GROUP_HDFS},
    {"hdfs-login", 0, ZC_OPT_PATH, AT(hdfs_login), "FILE",
     "File with USER:PASSWORD or a token (JWT), for a gateway such as Knox.",
     .flags = ZC_OPT_SOURCE | ZC_OPT_KINDS, .group = GROUP_HDFS},
    {"hdfs-proxy-user", 0, ZC_OPT_STRING, AT(hdfs_proxy_user), "NAME",
     "Impersonate this user (doAs). Default: HADOOP_PROXY_USER.",
     .flags = ZC_OPT_SOURCE | ZC_OPT_KINDS, .group = GROUP_HDFS},
    {"hf-token", 0, ZC_OPT_PATH, AT(hf_token), "FILE",
     "File with an access token. Default: HF_TOKEN, the token of 'hf auth login', none.",
     .flags = ZC_OPT_SOURCE | ZC_OPT_KINDS, .group = GROUP_HUB},
    {"hf-endpoint", 0, ZC_OPT_STRING, AT(hf_endpoint), "URL",
     "URL of a mirror. Default: HF_ENDPOINT, the Hub itself.",
     .flags = ZC_OPT_SOURCE | ZC_OPT_KINDS, .group = GROUP_HUB},
    {"hub-cache", 0, ZC_OPT_FLAG, AT(hub_cache), NULL,
     "Present models in the layout of the Hub client's cache, so that applications load them by "
     "name.",
     .flags = ZC_OPT_SOURCE | ZC_OPT_KINDS, .group = GROUP_HUB},
    {"allow-external-links", 0, ZC_OPT_FLAG, AT(allow_external_links), NULL,
     "Follow all symbolic links that lead out of the mount, as virtual environments need. Anyone "
     "who can write to the source can then make applications open local files. Default: only "
     "those that this mount has created.",
     .flags = ZC_OPT_SOURCE | ZC_OPT_KINDS | ZC_OPT_FUSE, .group = GROUP_ACCESS},
    {"uid", 0, ZC_OPT_USER, AT(uid), "USER",
     "Owner of all files. Default: the owner in the store, or the mounting user.",
     .flags = ZC_OPT_SOURCE, .group = GROUP_ACCESS},
    {"gid", 0, ZC_OPT_GROUP, AT(gid), "GROUP",
     "Group of all files. Default: the group in the store, or the mounting user's.",
     .flags = ZC_OPT_SOURCE, .group = GROUP_ACCESS},
    {"file-mode", 0, ZC_OPT_MODE, AT(file_mode), "MODE",
     "Permission bits of all files, octal. Default: the store's, or 0644; 0444 for a read-only "
     "source of a writable mount.",
     .flags = ZC_OPT_SOURCE, .group = GROUP_ACCESS},
    {"dir-mode", 0, ZC_OPT_MODE, AT(dir_mode), "MODE",
     "Permission bits of all directories, octal. Default: the store's, or 0755; 0555 for a "
     "read-only source of a writable mount.",
     .flags = ZC_OPT_SOURCE, .group = GROUP_ACCESS},
    {"metadata-ttl", 0, ZC_OPT_TTL, AT(metadata_ttl), "TIME",
     "How long listings and attributes are valid: seconds, a time such as 5m, 'indefinite' for "
     "data that does not change, 'close-to-open' to ask the store at each open, or 'minimal' to "
     "check its directories too. Default: 60; close-to-open for a writable source without a "
     "cluster "
     "or --write-back.",
     .flags = ZC_OPT_SOURCE | ZC_OPT_CLOSE_TO_OPEN, .group = GROUP_METADATA,
     .brief = "How long names and attributes are cached"},
    {"negative-metadata-ttl", 0, ZC_OPT_TTL, AT(negative_metadata_ttl), "TIME",
     "How long failed lookups are cached. Default: as --metadata-ttl.",
     .flags = ZC_OPT_TUNING | ZC_OPT_SOURCE, .group = GROUP_METADATA},
    {"max-connections", 0, ZC_OPT_UINT, AT(max_connections), "N",
     "Requests to the source in flight at once. Default: 64; for object stores, 6 per processor, "
     "from 64 to 768.",
     1, 1024, .flags = ZC_OPT_SOURCE, .group = GROUP_TUNING},
    {"max-download-rate", 0, ZC_OPT_SIZE, AT(max_download_rate), "SIZE",
     "Bandwidth limit, in bytes per second, of 'zcache warm' and read-ahead from the source. Reads "
     "that applications wait for are not limited. Default: no limit.",
     64 * ZC_KIB, 0, .flags = ZC_OPT_SOURCE, .group = GROUP_TUNING},
    {"read-timeout", 0, ZC_OPT_DURATION, AT(read_timeout), "TIME",
     "How long a read may stall, retries included, before it fails with EIO, or 'indefinite' to "
     "outlast any outage. Default: 60s.",
     SECOND, 86400 * SECOND, .flags = ZC_OPT_SOURCE | ZC_OPT_ENDLESS, .group = GROUP_TUNING},
    {"writable", 0, ZC_OPT_FLAG, AT(writable), NULL,
     "Allow writes; close() returns when the file is uploaded. --writable=/PATH applies to one of "
     "several sources. Default: read-only.",
     .flags = ZC_OPT_SOURCE | ZC_OPT_WRITES, .group = GROUP_WRITING,
     .brief = "Allow writes (default: read-only)"},
    {"write-back", 0, ZC_OPT_FLAG, AT(write_back), NULL,
     "With --writable: close() returns when the file is durable on the cache disk. The upload runs "
     "in the background, and resumes after a crash.",
     .flags = ZC_OPT_SOURCE | ZC_OPT_WRITES, .group = GROUP_WRITING},
    {"defer-renames", 0, ZC_OPT_FLAG, AT(defer_renames), NULL,
     "With --write-back: rename() of a file that is not uploaded yet does not wait for the store "
     "either.",
     .flags = ZC_OPT_SOURCE | ZC_OPT_WRITES, .group = GROUP_WRITING},
    {"write-timeout", 0, ZC_OPT_DURATION, AT(write_timeout), "TIME",
     "With --writable: how long an upload may stall, retries included, before the call fails. The "
     "file then stays on the cache disk. Default: 5m.",
     SECOND, 86400 * SECOND, .flags = ZC_OPT_SOURCE | ZC_OPT_WRITES, .group = GROUP_WRITING},
    {"publish-unfinished", 0, ZC_OPT_FLAG, AT(publish_unfinished), NULL,
     "With --writable: upload a new or truncated file even if its writer dies before closing it, "
     "as record streams need. Default: quarantine it, unless it is a log.",
     .flags = ZC_OPT_SOURCE | ZC_OPT_WRITES, .group = GROUP_WRITING},
    {"global-locks", 0, ZC_OPT_FLAG, AT(global_locks), NULL,
     "With --writable: an exclusive flock on a lock file, such as NAME.lock, also excludes other "
     "mounts with this option. Default: all locks are local.",
     .flags = ZC_OPT_SOURCE | ZC_OPT_WRITES | ZC_OPT_FUSE, .group = GROUP_WRITING},
    {"cache-scope", 0, ZC_OPT_STRING, AT(cache_scope), "NAME",
     "Share cached data, locally and between nodes, only with sources of the same scope. Default: "
     "with all sources that have no scope.",
     .flags = ZC_OPT_SOURCE, .group = GROUP_CACHE},
    {"frozen", 0, ZC_OPT_FLAG, AT(frozen), NULL,
     "The data never changes. Implies --metadata-ttl indefinite. --frozen=/PATH applies to one of "
     "several sources.",
     .flags = ZC_OPT_SOURCE, .group = GROUP_METADATA,
     .brief = "The data never changes; reads are fastest"},
    {"snapshot", 0, ZC_OPT_PATH, AT(snapshot), "FILE",
     "Read all metadata from this file of 'zcache snapshot save' instead of listing the store. "
     "Later changes in the store are not visible.",
     .flags = ZC_OPT_SOURCE, .group = GROUP_METADATA},

    /* The mount's own. */
    {"config", 0, ZC_OPT_PATH, AT(config), "FILE",
     "Configuration file with the sources and options of the mount, see zcache.conf(5).",
     .flags = ZC_OPT_NO_FILE},
    {"read-only", 0, ZC_OPT_FLAG, AT(read_only), NULL, "Mount read-only, which is the default.",
     .flags = ZC_OPT_TUNING, .group = GROUP_WRITING},
    {"allow-other", 0, ZC_OPT_FLAG, AT(allow_other), NULL,
     "Give other users access. For a mount, this needs root, or user_allow_other in "
     "/etc/fuse.conf.",
     .group = GROUP_ACCESS, .brief = "Give other users access"},
    {"max-threads", 0, ZC_OPT_UINT, AT(max_threads), "N",
     "FUSE worker threads. Default: half the processors, from 10 to 64.", 1, 256,
     .flags = ZC_OPT_TUNING | ZC_OPT_FUSE, .group = GROUP_TUNING},
    {"network-threads", 0, ZC_OPT_UINT, AT(network_threads), "N",
     "Threads per source that transfer and decrypt data. Default: one per 16 connections, from 4 "
     "to 32, but at most one per processor.",
     1, 256, .flags = ZC_OPT_TUNING, .group = GROUP_TUNING},
    {"no-resend", 0, ZC_OPT_FLAG, AT(no_resend), NULL,
     "Let a read that later reads have overtaken wait for its timeout, instead of sending it "
     "again.",
     .group = GROUP_TUNING},
    {"max-file-requests", 0, ZC_OPT_UINT, AT(max_file_requests), "N",
     "Concurrent requests into which the read-ahead of one file is split. Default: a quarter of "
     "--max-connections, at least 16.",
     1, 1024, .flags = ZC_OPT_TUNING, .group = GROUP_TUNING},
    {"max-read-ahead", 0, ZC_OPT_SIZE, AT(max_read_ahead), "SIZE",
     "Largest read-ahead window of a sequential reader. Default: 16MiB for each of "
     "--max-file-requests, from 256MiB to 4GiB.",
     8 * ZC_MIB, 64 * ZC_GIB, .flags = ZC_OPT_TUNING, .group = GROUP_TUNING},
    {"prefetch-files", 0, ZC_OPT_UINT, AT(prefetch_files), "N",
     "Files that 'zcache warm' downloads at a time; automatic prefetch uses half as many. Default: "
     "as --max-connections, at least 64.",
     2, 1024, .flags = ZC_OPT_TUNING, .group = GROUP_TUNING},
    {"max-upload-parts", 0, ZC_OPT_UINT, AT(max_upload_parts), "N",
     "With --writable: parts of one file that are uploaded at a time. Default: a quarter of "
     "--max-connections, at least 16.",
     1, 1024, .flags = ZC_OPT_TUNING, .group = GROUP_TUNING},
    {"memory-target", 0, ZC_OPT_SIZE, AT(memory_target), "SIZE",
     "Memory budget of the daemon. Default: 256MiB on a small machine, and up to 16GiB depending "
     "on processors, memory and cgroup limits; 'zcache status' shows the value.",
     64 * ZC_MIB, 64 * ZC_GIB, .group = GROUP_TUNING},
    {"buffer-memory", 0, ZC_OPT_SIZE, AT(buffer_memory), "SIZE",
     "Part of --memory-target for data that the cache has no space for. Default: a quarter of the "
     "first 256MiB, and half of the rest.",
     16 * ZC_MIB, 64 * ZC_GIB, .flags = ZC_OPT_TUNING, .group = GROUP_TUNING},
    {"metadata-memory", 0, ZC_OPT_SIZE, AT(metadata_memory), "SIZE",
     "Part of --memory-target for the directory cache, at 64 bytes per name. Default: an eighth of "
     "the first 256MiB, and a quarter of the rest.",
     1 * ZC_MIB, 64 * ZC_GIB, .flags = ZC_OPT_TUNING, .group = GROUP_TUNING},
    {"passthrough", 0, ZC_OPT_CHOICE, AT(passthrough), "auto|off",
     "Let the kernel read cached files straight from the cache disk, where it can (Linux 6.9 or "
     "later, root). "
     "Default: auto.",
     .choices = "auto|off", .flags = ZC_OPT_TUNING | ZC_OPT_FUSE, .group = GROUP_TUNING},
    {"direct-passthrough", 0, ZC_OPT_FLAG, AT(direct_passthrough), NULL,
     "Use passthrough for O_DIRECT reads too, which saves most of their CPU time. Reads of cached "
     "files must then be aligned as on the cache disk. Default: the daemon serves them.",
     .flags = ZC_OPT_FUSE, .group = GROUP_TUNING},
    {"direct-io", 0, ZC_OPT_FLAG, AT(direct_io), NULL,
     "Bypass the page cache for files larger than --chunk-size, unless they use passthrough. Large "
     "reads get faster, and repeated small ones slower. Before Linux 6.6, such files cannot be "
     "mapped with MAP_SHARED.",
     .flags = ZC_OPT_FUSE, .group = GROUP_TUNING},
    {"kernel-view", 0, ZC_OPT_CHOICE, AT(kernel_view), "auto|on|off",
     "Let the kernel open the cached files of frozen sources without the daemon (root, or a user "
     "namespace). Small files open faster, but some programs miss or refuse files; see "
     "zcache-mount(1). 'on' also freezes sources with --metadata-ttl indefinite. Default: off.",
     .choices = "auto|on|off", .flags = ZC_OPT_FUSE, .group = GROUP_TUNING},
    {"open-cache-limit", 0, ZC_OPT_UINT, AT(open_cache_limit), "N",
     "Closed files that stay registered for passthrough, so that they reopen without disk access. "
     "Each costs about 2 KiB of kernel memory, and a file descriptor while the daemon has enough. "
     "Default: 32768; 0 for none.",
     0, 1 << 24, .flags = ZC_OPT_TUNING | ZC_OPT_FUSE, .group = GROUP_TUNING},
    {"prefetch", 0, ZC_OPT_CHOICE, AT(prefetch), "auto|off",
     "Download further files of a directory once some of them were read, and all of a file that "
     "is sampled through many opens. Default: auto.",
     .choices = "auto|off", .group = GROUP_TUNING},
    {"cache-dir", 0, ZC_OPT_PATH, AT(cache_dir), "DIR",
     "Directory of the cache. Default: /var/cache/zcache for root, else $XDG_CACHE_HOME/zcache or "
     "~/.cache/zcache.",
     .group = GROUP_CACHE, .brief = "Directory of the cache, on a local disk"},
    {"cache-name", 0, ZC_OPT_STRING, AT(cache_name), "NAME",
     "Name by which --keep-cache finds the cache again. Default: the source, or the mount point if "
     "there are several sources. A named cache loses no data to other mounts.",
     .group = GROUP_CACHE},
    {"cache-size", 0, ZC_OPT_SIZE, AT(cache_size), "SIZE",
     "Hard limit of the cached data, excluding the index; at least one chunk (--chunk-size). "
     "Default: 90% of the free space above --free-space-ratio.",
     1 * ZC_MIB, 0, .group = GROUP_CACHE, .brief = "Size limit of the cache, such as 500G"},
    {"abandon-after", 0, ZC_OPT_TTL, AT(abandon_after), "TIME",
     "Cached data that no job has returned to for this long gives way to a new data set that fits "
     "the cache: a time such as 2h, or 'indefinite'. Default: 15m.",
     .group = GROUP_CACHE},
    {"free-space-ratio", 0, ZC_OPT_RATIO, AT(free_space_ratio), "SHARE",
     "Fraction of the cache disk's space and inodes that stays free. Default: 0.1, but "
     "outside Kubernetes the cache may take half of the free space if 5GiB remain.",
     .group = GROUP_CACHE},
    {"chunk-size", 0, ZC_OPT_SIZE, AT(chunk_size), "SIZE",
     "Unit of caching; a power of two from 64KiB to 64MiB. Default: 4MiB.", 64 * ZC_KIB,
     64 * ZC_MIB, .flags = ZC_OPT_TUNING, .group = GROUP_CACHE},
    {"keep-cache", 0, ZC_OPT_FLAG, AT(keep_cache), NULL,
     "Keep the cache at unmount. Later mounts of the source use and keep it, even without this "
     "option. While it is not in use, it gives way to other mounts on a full disk.",
     .group = GROUP_CACHE, .brief = "Keep the cache for the next run"},
    {"always-cache", 0, ZC_OPT_FLAG, AT(always_cache), NULL,
     "Let readers wait for a cache disk that is slower than the store, to download less.",
     .group = GROUP_CACHE},
    {"no-dedup", 0, ZC_OPT_FLAG, AT(no_dedup), NULL,
     "Download and store each file separately, even if an equal file is cached.",
     .flags = ZC_OPT_TUNING, .group = GROUP_CACHE},
    {"allow-tmpfs", 0, ZC_OPT_FLAG, AT(allow_tmpfs), NULL,
     "Allow a cache directory on tmpfs, which uses memory.", .group = GROUP_CACHE},
    {"join", 0, ZC_OPT_STRING, AT(join), "HOST[:PORT],...",
     "Join a cluster through these seed nodes, or through a DNS name that resolves to its nodes. "
     "The default port is 7946.",
     .flags = ZC_OPT_CLUSTER, .group = GROUP_CLUSTER, .brief = "Share the cache with these nodes"},
    {"bind", 0, ZC_OPT_STRING, AT(bind), "ADDRESS[:PORT]",
     "Address to listen on for other nodes; without --join, starts a new cluster. Default: "
     "[::]:7946, which is all IPv4 and IPv6 addresses.",
     .flags = ZC_OPT_CLUSTER, .group = GROUP_CLUSTER},
    {"advertise", 0, ZC_OPT_STRING, AT(advertise), "ADDRESS[:PORT]",
     "Address that other nodes use to reach this node. Default: that of --bind, or of the "
     "interface that routes to them.",
     .flags = ZC_OPT_CLUSTER, .group = GROUP_CLUSTER},
    {"peer-port", 0, ZC_OPT_UINT, AT(peer_port), "PORT",
     "Port for data between nodes (TCP). Default: the one after the port of --bind.", 1, 65535,
     .flags = ZC_OPT_TUNING | ZC_OPT_CLUSTER, .group = GROUP_CLUSTER},
    {"node-name", 0, ZC_OPT_STRING, AT(node_name), "NAME",
     "Name of this node in logs and status output. Default: the host name.",
     .flags = ZC_OPT_CLUSTER, .group = GROUP_CLUSTER},
    {"cluster-key", 0, ZC_OPT_PATH, AT(cluster_key), "FILE",
     "File with the cluster's keys in base64, one per line; the first encrypts outgoing messages. "
     "Required unless --bind is a loopback address.",
     .flags = ZC_OPT_CLUSTER, .group = GROUP_CLUSTER, .brief = "Key file that all nodes have"},
    {"tls-cert", 0, ZC_OPT_PATH, AT(tls_cert), "FILE",
     "This node's certificate (PEM) for transfers between nodes. Default: one derived from the "
     "cluster key.",
     .flags = ZC_OPT_CLUSTER, .group = GROUP_CLUSTER},
    {"tls-key", 0, ZC_OPT_PATH, AT(tls_key), "FILE", "Its private key (PEM).",
     .flags = ZC_OPT_CLUSTER, .group = GROUP_CLUSTER},
    {"tls-ca", 0, ZC_OPT_PATH, AT(tls_ca), "FILE",
     "Authorities that sign the nodes' certificates (PEM).", .flags = ZC_OPT_CLUSTER,
     .group = GROUP_CLUSTER},
    {"replicate", 0, ZC_OPT_CHOICE, AT(replicate), "local|owner-only",
     "How much data read from other nodes is also cached here: 'local', as much as fits; "
     "'owner-only', up to 5% of the cache. Default: local.",
     .choices = "local|owner-only", .flags = ZC_OPT_CLUSTER, .group = GROUP_CLUSTER},
    {"share-listings", 0, ZC_OPT_CHOICE, AT(share_listings), "auto|on|off",
     "Share directory listings: auto, among nodes with the same credentials; on, among all "
     "nodes with this setting, which must have equal permissions. Default: auto.",
     .choices = "auto|on|off", .flags = ZC_OPT_CLUSTER, .group = GROUP_CLUSTER},
    {"max-peer-rate", 0, ZC_OPT_SIZE, AT(max_peer_rate), "SIZE",
     "Bandwidth limit, in bytes per second, of 'zcache warm' and read-ahead to and from other "
     "nodes. Reads that applications wait for are not limited. Default: no limit.",
     64 * ZC_KIB, 0, .flags = ZC_OPT_CLUSTER, .group = GROUP_CLUSTER},
    {"peer-threads", 0, ZC_OPT_UINT, AT(peer_threads), "N",
     "Threads that send data to other nodes. Default: one per 8 processors, from 2 to 16.", 1, 256,
     .flags = ZC_OPT_TUNING | ZC_OPT_CLUSTER, .group = GROUP_CLUSTER},
    {"no-share", 0, ZC_OPT_FLAG, AT(no_share), NULL,
     "Read from other nodes without owning any data; for short-lived nodes.",
     .flags = ZC_OPT_CLUSTER, .group = GROUP_CLUSTER},
    {"wait-nodes", 0, ZC_OPT_UINT, AT(wait_nodes), "N",
     "Wait until the cluster has N nodes, including this one; fail after 5 minutes.", 1, 65000,
     .flags = ZC_OPT_CLUSTER, .group = GROUP_CLUSTER},
    {"drain-time", 0, ZC_OPT_DURATION, AT(drain_time), "TIME",
     "How long to keep serving after SIGTERM, so that other nodes can take over this node's data. "
     "Any other unmount waits for them too, but at most 5s. Default: 10s.",
     0, 3600 * SECOND, .flags = ZC_OPT_CLUSTER, .group = GROUP_CLUSTER},
    {"s3-gateway", 0, ZC_OPT_STRING, AT(s3_gateway), "[ADDRESS:]PORT",
     "Serve the files over the S3 API, with the sources as buckets. Without ADDRESS, listen only "
     "on the loopback interface. Needs --gateway-keys.",
     .flags = ZC_OPT_GATEWAY, .group = GROUP_GATEWAYS, .brief = "Serve the files over the S3 API"},
    {"hdfs-gateway", 0, ZC_OPT_STRING, AT(hdfs_gateway), "[ADDRESS:]PORT",
     "Serve the files over the HDFS API, as webhdfs://localhost:PORT/. Without ADDRESS, listen "
     "only on the loopback interface.",
     .group = GROUP_GATEWAYS},
    {"gateway-keys", 0, ZC_OPT_PATH, AT(gateway_keys), "FILE",
     "Credentials of the S3 gateway's clients: a line 'ACCESS_KEY SECRET_KEY' for each, followed "
     "by 'ro' for read-only access.",
     .flags = ZC_OPT_GATEWAY, .group = GROUP_GATEWAYS, .brief = "Access keys of the S3 clients"},
    {"gateway-domain", 0, ZC_OPT_STRING, AT(gateway_domain), "DOMAIN",
     "Also accept virtual-hosted requests to the S3 gateway, as BUCKET.DOMAIN.",
     .group = GROUP_GATEWAYS},
    {"gateway-tls-cert", 0, ZC_OPT_PATH, AT(gateway_tls_cert), "FILE",
     "TLS certificate (PEM) of the gateways. Default: plain HTTP.", .group = GROUP_GATEWAYS},
    {"gateway-tls-key", 0, ZC_OPT_PATH, AT(gateway_tls_key), "FILE", "Its private key (PEM).",
     .group = GROUP_GATEWAYS},
    {"log-directory", 0, ZC_OPT_PATH, AT(log_directory), "DIR",
     "Write the log to a file in DIR. Default: the system log, or the terminal with --foreground.",
     .group = GROUP_LOGGING},
    {"log-level", 0, ZC_OPT_CHOICE, AT(log_level), "LEVEL",
     "error, warn, info or debug. Default: warn.", .choices = "error|warn|info|debug",
     .group = GROUP_LOGGING},
    {"access-log", 0, ZC_OPT_PATH, AT(access_log), "FILE",
     "Append a line to FILE whenever an application closes a file: time, user, bytes by origin, "
     "and path. Default: no access log.",
     .flags = ZC_OPT_FUSE, .group = GROUP_LOGGING},
    {"foreground", 'f', ZC_OPT_FLAG, AT(foreground), NULL, "Stay in the foreground.",
     .flags = ZC_OPT_NO_O | ZC_OPT_NO_FILE},
};

#define MOUNT_SOURCE_ROWS 53
const struct zc_opt_table zc_mount_table = {mount_rows, ZC_ARRAY_SIZE(mount_rows), mount_groups,
                                            .uncommon = ZC_OPT_GATEWAY};
const struct zc_opt_table zc_serve_table = {mount_rows, ZC_ARRAY_SIZE(mount_rows), mount_groups,
                                            .hidden = ZC_OPT_FUSE};
const struct zc_opt_table zc_source_table = {mount_rows, MOUNT_SOURCE_ROWS};
_Static_assert(ZC_ARRAY_SIZE(mount_rows) <= ZC_OPT_ROWS,
               "zc_opt_args.given has a bit for each row");

void zc_mount_opts_init(struct zc_mount_opts *o)
{
    *o = (struct zc_mount_opts){
        .uid = ZC_ID_UNSET,
        .gid = ZC_ID_UNSET,
        .file_mode = ZC_ID_UNSET,
        .dir_mode = ZC_ID_UNSET,
        .metadata_ttl = ZC_METADATA_TTL_NS,
        .negative_metadata_ttl = -1,
        .read_timeout = 60 * ZC_NS_PER_S,
        .write_timeout = 300 * ZC_NS_PER_S,
        .open_cache_limit = 32768,
        .kernel_view = 2, /* the index of "off", until zc_mount_opts_finish converts it */
        .chunk_size = 4 * ZC_MIB,
        .free_space_ratio = 0.1,
        .abandon_after = 900 * ZC_NS_PER_S,
        .drain_time = 10 * ZC_NS_PER_S,
        .log_level = ZC_LOG_WARN,
    };
}

static int mount_check_cluster(const struct zc_mount_opts *o, zc_opt_rows given,
                               struct zc_error *err)
{
    if (zc_cluster_wanted(o))
        return zc_cluster_opts_check(o, err);
    for (size_t i = 0; i < ZC_ARRAY_SIZE(mount_rows); i++) {
        if ((given >> i & 1) && (mount_rows[i].flags & ZC_OPT_CLUSTER))
            return zc_error_set(err, -EINVAL,
                                "--%s has no effect without --join (or --bind, for the first node "
                                "of a cluster)",
                                mount_rows[i].name);
    }
    return 0;
}

static bool mount_has(zc_opt_rows given, const char *name)
{
    return given >> (zc_opt_find(zc_mount_table, name) - mount_rows) & 1;
}

int zc_mount_opts_finish(struct zc_mount_opts *o, zc_opt_rows given, uid_t euid,
                         struct zc_error *err)
{
    char chunk[24];
    if (o->chunk_size & (o->chunk_size - 1))
        return zc_error_set(err, -EINVAL,
                            "--chunk-size must be a power of two, such as 1MiB or 4MiB");
    if (o->cache_size && o->cache_size < o->chunk_size)
        return zc_error_set(err, -EINVAL,
                            "--cache-size is smaller than one chunk, which has %s: give at least "
                            "that, or a smaller --chunk-size",
                            zc_format_size(o->chunk_size, chunk, sizeof(chunk)));
    if (o->free_space_ratio > 0.99)
        return zc_error_set(err, -EINVAL, "--free-space-ratio leaves no space for a cache");
    if (o->cache_dir && strchr(o->cache_dir, ':'))
        return zc_error_set(err, -EINVAL,
                            "--cache-dir '%.200s': only one directory is supported, and its name "
                            "cannot contain ':'",
                            o->cache_dir);

    /* The kubelet evicts pods when less than a tenth of its disk is free. */
    o->adaptive_reserve =
        !mount_has(given, "free-space-ratio") && !getenv("KUBERNETES_SERVICE_HOST");

    static const enum zc_toggle auto_off[] = {ZC_AUTO, ZC_OFF},
                                auto_on_off[] = {ZC_AUTO, ZC_ON, ZC_OFF};
    o->passthrough = auto_off[o->passthrough];
    o->prefetch = auto_off[o->prefetch];
    o->kernel_view = auto_on_off[o->kernel_view];
    if (o->direct_passthrough && o->passthrough == ZC_OFF)
        return zc_error_set(err, -EINVAL,
                            "--direct-passthrough has no effect with --passthrough off: omit one "
                            "of them");
    if (o->kernel_view == ZC_ON && euid != 0)
        return zc_error_set(err, -EINVAL, "--kernel-view on needs root");
    if (o->access_log && o->kernel_view == ZC_ON)
        return zc_error_set(err, -EINVAL,
                            "--access-log and --kernel-view on exclude each other: the kernel then "
                            "opens files without the daemon");
    int r = zc_gate_opts_check(o, err);
    return r < 0 ? r : mount_check_cluster(o, given, err);
}

int zc_serve_opts_check(const struct zc_mount_opts *o, const struct zc_opt_args *args,
                        struct zc_error *err)
{
    zc_opt_rows given = args->given;
    for (size_t i = 0; i < args->n_scoped; i++)
        given |= (zc_opt_rows)1 << (args->scoped[i].option - mount_rows);
    for (size_t i = 0; i < ZC_ARRAY_SIZE(mount_rows); i++) {
        if ((given >> i & 1) && (mount_rows[i].flags & ZC_OPT_FUSE))
            return zc_error_set(err, -EINVAL, "--%s has no effect without a mount: omit it",
                                mount_rows[i].name);
    }
    if (o->metadata_ttl == ZC_TTL_CLOSE_TO_OPEN)
        return zc_error_option(err, "metadata-ttl",
                               ZC_TTL_CLOSE_TO_OPEN_NAME
                               " has no effect without a mount: use "
                               "'minimal' to ask the store for each request");
    if (o->s3_gateway || o->hdfs_gateway || zc_cluster_wanted(o) || o->keep_cache)
        return 0;
    return zc_error_set(err, -EINVAL,
                        "nothing could read from this server: add --s3-gateway, --hdfs-gateway or "
                        "--join, or --keep-cache to fill a cache for later use");
}
