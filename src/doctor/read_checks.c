/* SPDX-License-Identifier: Apache-2.0 */
/* The checks that only read. The contents of the user's files are unknown, so each check gets the
 * same information in two ways and compares the results. */
#include "doctor/internal.h"

#include "base/plural.h"
#include "base/text.h"
#include "base/units.h"

#include <errno.h>
#include <inttypes.h>

#define PAGING_PAGES 3U        /* of the store's default size */
#define PAGING_SMALL_PAGES 40U /* several times as many as the same entries need */
#define RANGE_WINDOW (256 * ZC_KIB)
#define LATENCY_REQUESTS 9
#define THROUGHPUT_PIECE (8 * ZC_MIB)
#define THROUGHPUT_PIECES 32
#define THROUGHPUT_NS (5 * ZC_NS_PER_S)
#define NO_DATA "the sample has no file with data"
#define PLAIN_CHARACTERS "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789._-/"

static int check_sample(struct thorough *t)
{
    int r = sample_collect(t);
    return r < 0 ? r
                 : check_passed(t, "directories listed: %zu; files found: %zu",
                                t->sample.directories.n, t->sample.files.n);
}

static const struct listing_entry *largest_file(const struct thorough *t)
{
    const struct listing *files = &t->sample.files;
    return files->n && files->at[0].size ? &files->at[0] : NULL;
}

/* Returns the result `r` of a check on a sampled file, unless another client has changed that file. */
static int unless_changed(struct thorough *t, const struct listing_entry *file, int r)
{
    const char *slash = strrchr(file->path, '/');
    zc_autofree char *dir = strndup(file->path, slash ? (size_t)(slash - file->path) : 0);
    auto_listing page = {0};
    if ((r != -ESTALE && r != -ENOENT && r != -EIO) || !dir ||
        store_list(t->reader.daemon.be, dir, 0, 1, &page, NULL) < 0)
        return r;
    const struct listing_entry *now = listing_find(&page, file->path);
    return now && strcmp(now->version, file->version) == 0 ? r : CHECK_UNTESTED;
}

static int file_failed(struct thorough *t, const struct listing_entry *file, int r)
{
    return unless_changed(t, file, r) < 0 ? r : check_untested(t, "the file changed meanwhile");
}

/* ---- names ---- */

static int check_paging(struct thorough *t)
{
    struct zc_backend *be = t->reader.daemon.be;
    const char *dir = t->sample.directories.at[0].path;
    auto_listing whole = {0}, paged = {0}, again = {0};
    int r = store_list(be, dir, 0, PAGING_PAGES, &whole, &t->text);
    if (r < 0)
        return r;
    /* In a huge directory, the small pages must end before the large ones do. */
    unsigned page_size = (unsigned)ZC_MAX(whole.n / 5, (size_t)2);
    r = store_list(be, dir, page_size, whole.truncated ? PAGING_PAGES : PAGING_SMALL_PAGES, &paged,
                   &t->text);
    if (r < 0)
        return r;
    struct listing covered = whole;
    if (whole.truncated) /* the order within a page may vary, so the last one is left out */
        covered.n = ZC_MIN(whole.n, paged.n) / 2;
    const char *lost = listing_difference(&covered, &paged);
    if (!lost)
        lost = listing_difference(&paged, &whole);
    if (lost && store_list(be, dir, 0, PAGING_PAGES, &again, NULL) == 0 &&
        (listing_difference(&again, &whole) || listing_difference(&whole, &again)))
        return check_untested(t, "the directory changed meanwhile");
    if (lost)
        return check_failed(t, "whether '%.300s' is listed depends on the page size", lost);
    if (paged.truncated && !whole.truncated)
        return check_failed(t, "the listing of '/%.300s' in small pages does not end", dir);
    if (paged.pages == 1)
        return check_untested(t, "the largest sampled directory fits in one page");
    return check_passed(t, "%zu names in %u pages match a listing with the default page size",
                        paged.n, paged.pages);
}

struct lookups {
    const struct listing_entry *files[2 * THOROUGH_PARALLEL];
    size_t n;
    _Atomic size_t *verified;
};

static int look_up_listed(struct thorough *t, const void *items, size_t i, struct zc_error *err)
{
    const struct lookups *all = items;
    const struct listing_entry *file = all->files[i];
    zc_autobuf struct zc_buf data = {0};
    struct zc_node node;
    int r = client_stat(&t->reader, file->path, &node, err);
    if (r == 0 && node.kind == ZC_KIND_FILE && node.size != file->size)
        r = zc_error_set(err, -EIO, "'%.300s' has %" PRIu64 " bytes, but is listed with %" PRIu64,
                         file->path, node.size, file->size);
    if (r == 0 && file->size)
        r = store_read(t->reader.daemon.be, file, 0, 1, &data, err);
    *all->verified += r == 0;
    return unless_changed(t, file, r);
}

static bool name_is_gzip(const char *path)
{
    const char *suffix = strrchr(path, '.');
    return suffix && (strcmp(suffix, ".gz") == 0 || strcmp(suffix, ".tgz") == 0);
}

/* Reads the largest files, and further compressed ones, which a store may serve decompressed. */
static int check_lookups(struct thorough *t, bool odd)
{
    _Atomic size_t verified = 0;
    struct lookups all = {.verified = &verified};
    for (size_t i = 0; i < t->sample.files.n && all.n < ZC_ARRAY_SIZE(all.files); i++) {
        const struct listing_entry *file = &t->sample.files.at[i];
        bool wanted = all.n < THOROUGH_PARALLEL || name_is_gzip(file->path);
        if (wanted && odd == (file->path[strspn(file->path, PLAIN_CHARACTERS)] != '\0'))
            all.files[all.n++] = file;
    }
    int r = check_each(t, &all, all.n, look_up_listed);
    if (r < 0)
        return r;
    if (!verified)
        return check_untested(t, "the sample has no such file");
    return check_passed(t, "listed files that were looked up and read: %zu", (size_t)verified);
}

static int check_plain_names(struct thorough *t)
{
    return check_lookups(t, false);
}

static int check_odd_names(struct thorough *t)
{
    return check_lookups(t, true);
}

static int check_missing_names(struct thorough *t)
{
    static const char *const endings[] = {".missing", " missing +%20\xc3\xa9"};
    const char *dirs[] = {"", t->sample.directories.at[0].path};
    for (size_t i = 0; i < ZC_ARRAY_SIZE(dirs); i++) {
        zc_autofree char *path =
            zc_text_format("%s%s%s%s", dirs[i], *dirs[i] ? "/" : "", t->d->scratch, endings[i]);
        if (!path)
            return zc_error_set(&t->text, -ENOMEM, "out of memory");
        int r = expect_missing(t, path);
        if (r < 0)
            return r;
    }
    return check_passed(t, "names that do not exist give ENOENT");
}

/* ---- data ---- */

/* Reads a window of a file as an application does, and then parts of it by requests of their own. */
static int compare_window(struct thorough *t, const struct listing_entry *file, uint64_t start,
                          uint64_t len)
{
    const struct {
        uint64_t off, len;
    } ranges[] = {{0, 1}, {len / 3, len / 2 + 1}, {len - 1, 1}};
    zc_autobuf struct zc_buf window = {0};
    int r = client_load(&t->reader, file->path, start, len, &window, &t->text);
    if (r == 0 && window.len != len)
        r = check_failed(t, "'%.300s' is shorter than its listed size", file->path);
    for (size_t i = 0; i < ZC_ARRAY_SIZE(ranges) && r == 0; i++) {
        zc_autobuf struct zc_buf part = {0};
        r = store_read(t->reader.daemon.be, file, start + ranges[i].off, ranges[i].len, &part,
                       &t->text);
        if (r == 0 && memcmp(part.p, window.p + ranges[i].off, part.len) != 0)
            r = check_failed(t,
                             "two reads of '%.300s' at offset %" PRIu64 " return different bytes",
                             file->path, start + ranges[i].off);
    }
    return r;
}

static int check_ranges(struct thorough *t)
{
    char size[32];
    const struct listing_entry *file = largest_file(t);
    if (!file || file->size < 2)
        return check_untested(t, NO_DATA);
    uint64_t len = ZC_MIN(file->size, RANGE_WINDOW);
    int r = compare_window(t, file, 0, len);
    if (r == 0 && file->size > len)
        r = compare_window(t, file, file->size - len, len);
    if (r < 0)
        return file_failed(t, file, r);
    return check_passed(t, "overlapping ranges agree at both ends of a file of %s",
                        zc_format_size(file->size, size, sizeof(size)));
}

static int compare_times(const void *a, const void *b)
{
    const double *x = a, *y = b;
    return (*x > *y) - (*x < *y);
}

static int check_latency(struct thorough *t)
{
    double ms[LATENCY_REQUESTS];
    const struct listing_entry *file = largest_file(t);
    if (!file)
        return check_untested(t, NO_DATA);
    for (size_t i = 0; i < LATENCY_REQUESTS; i++) {
        zc_autobuf struct zc_buf data = {0};
        int64_t start = zc_now_ns();
        int r = store_read(t->reader.daemon.be, file, file->size / LATENCY_REQUESTS * i, 1, &data,
                           &t->text);
        if (r < 0)
            return file_failed(t, file, r);
        ms[i] = zc_doc_ms(start);
    }
    qsort(ms, LATENCY_REQUESTS, sizeof(*ms), compare_times);
    return check_passed(t, "median %.1f ms, maximum %.1f ms, of %d reads of one byte",
                        ms[LATENCY_REQUESTS / 2], ms[LATENCY_REQUESTS - 1], LATENCY_REQUESTS);
}

struct meter {
    int64_t until_ns;
    _Atomic uint64_t bytes;
};

struct piece {
    const struct listing_entry *file;
    uint64_t off;
    struct meter *meter;
};

static int piece_data(struct zc_req *req, const void *p, size_t n)
{
    struct meter *meter = req->user;
    meter->bytes += n;
    return zc_now_ns() < meter->until_ns ? 0 : -ECANCELED;
}

static int piece_download(struct thorough *t, const void *items, size_t i, struct zc_error *err)
{
    const struct piece *piece = (const struct piece *)items + i;
    const struct zc_req req = {.op = ZC_OP_GET,
                               .lane = (unsigned)i,
                               .path = piece->file->path,
                               .version = piece->file->version,
                               .size = piece->file->size,
                               .off = piece->off,
                               .len = ZC_MIN(piece->file->size - piece->off, THROUGHPUT_PIECE),
                               .data = piece_data,
                               .user = piece->meter};
    int r = store_request(t->reader.daemon.be, req, NULL, err);
    return r == -ECANCELED ? 0 : unless_changed(t, piece->file, r);
}

static int check_throughput(struct thorough *t)
{
    char rate[32], total[32];
    struct piece pieces[THROUGHPUT_PIECES];
    int64_t start = zc_now_ns();
    struct meter meter = {.until_ns = start + THROUGHPUT_NS};
    size_t n = 0;
    for (size_t i = 0; i < t->sample.files.n; i++) {
        const struct listing_entry *file = &t->sample.files.at[i];
        for (uint64_t off = 0; off < file->size && n < THROUGHPUT_PIECES; off += THROUGHPUT_PIECE)
            pieces[n++] = (struct piece){file, off, &meter};
    }
    int r = n ? check_each(t, pieces, n, piece_download) : 0;
    if (r < 0)
        return r;
    if (!meter.bytes)
        return check_untested(t, NO_DATA);
    double per_s = (double)meter.bytes * 1000 / ZC_MAX(zc_doc_ms(start), 0.001);
    return check_passed(t, "%s/s for %s, with up to %zu concurrent request%s",
                        zc_format_size((uint64_t)per_s, rate, sizeof(rate)),
                        zc_format_size(meter.bytes, total, sizeof(total)),
                        ZC_MIN(n, (size_t)THOROUGH_PARALLEL), zc_plural(n));
}

#define REMEDY_PROXY "bypass any proxy in front of the store, or " REMEDY_REPORT

const struct check read_checks[] = {
    {"sample", check_sample, "some directories cannot be listed", REMEDY_PROXY,
     .blocks = "the source cannot be listed"},
    {"paging", check_paging, "large directories appear incomplete, or cannot be listed",
     REMEDY_PROXY},
    {"plain names", check_plain_names, "some listed files cannot be read",
     "correct the object if the message names a cause; otherwise " REMEDY_PROXY},
    {"odd names", check_odd_names,
     "files with spaces, punctuation or non-ASCII names cannot be read", REMEDY_PROXY},
    {"missing names", check_missing_names, "applications cannot tell whether a file exists",
     REMEDY_PROXY},
    {"ranges", check_ranges, "reads of large files fail or return wrong data", REMEDY_PROXY},
    {"latency", check_latency, "small reads fail", REMEDY_PROXY},
    {"throughput", check_throughput, "parallel downloads fail",
     "pass a lower --max-connections, or " REMEDY_REPORT},
    {0},
};
