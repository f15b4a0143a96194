/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The baseline client for uploads, which shows what libcurl achieves without a file system.
 *
 *     rawput parts [-k N] [-p MIB] URL FILE    uploads FILE to URL as a multipart upload
 *     rawput list [-k N] URL KEYS DIR          uploads DIR/KEY to URL/KEY for each line of KEYS
 *         -k N     connections, each with a thread (8)
 *         -p MIB   size of a part (16)
 *
 * It prints one JSON object. Connections and handles are reused, and bodies are read from a mapping
 * of the file. The bodies have no signature or checksum, so this is the least work that a client
 * can do.
 */
#include "sign.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

struct work {
    const char *url;
    size_t path_at; /* offset of the path in `url` */
    char **keys;    /* for the command "list"; NULL for "parts" */
    const char *dir;
    size_t count; /* number of keys or parts */
    const char *bytes;
    uint64_t size, part;
    char upload[1024];
    char (*etags)[128];
    _Atomic size_t next;
    _Atomic uint64_t sent;
};

/* One connection, which runs one request at a time. */
struct conn {
    struct work *work;
    struct sign sign;
    CURL *easy;
    const char *body;
    size_t left;
    char answer[16384];
    size_t len;
    char etag[128];
    pthread_t id;
};

static void die(const char *what, const char *why)
{
    fprintf(stderr, "rawput: %s: %s\n", what, why);
    exit(1);
}

static double seconds(void)
{
    struct timespec ts;
    clock_gettime(CLOCK_MONOTONIC, &ts);
    return (double)ts.tv_sec + (double)ts.tv_nsec / 1e9;
}

/* Maps a file and stores its size. An empty file cannot be mapped and gives "". */
static const char *map(const char *path, uint64_t *size)
{
    struct stat st;
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0 || fstat(fd, &st) < 0)
        die(path, strerror(errno));
    *size = (uint64_t)st.st_size;
    void *p = *size ? mmap(NULL, *size, PROT_READ, MAP_SHARED | MAP_POPULATE, fd, 0) : "";
    if (p == MAP_FAILED)
        die(path, strerror(errno));
    close(fd);
    return p;
}

/* ---- requests ---- */

static size_t on_body(char *p, size_t one, size_t n, void *arg)
{
    struct conn *c = arg;
    size_t k = n < c->left ? n : c->left;
    memcpy(p, c->body, k);
    c->body += k;
    c->left -= k;
    return k;
}

static size_t on_answer(char *p, size_t one, size_t n, void *arg)
{
    struct conn *c = arg;
    size_t k = n < sizeof(c->answer) - 1 - c->len ? n : sizeof(c->answer) - 1 - c->len;
    memcpy(c->answer + c->len, p, k);
    c->len += k;
    c->answer[c->len] = '\0';
    return n;
}

static size_t on_header(char *p, size_t one, size_t n, void *arg)
{
    struct conn *c = arg;
    if (n > 6 && strncasecmp(p, "ETag: ", 6) == 0)
        snprintf(c->etag, sizeof(c->etag), "%.*s", (int)strcspn(p + 6, "\r\n"), p + 6);
    return n;
}

static void conn_open(struct conn *c, struct work *w)
{
    c->work = w;
    c->easy = curl_easy_init();
    if (!c->easy)
        die("curl", "cannot make a handle");
    sign_init(&c->sign, w->url);
    curl_easy_setopt(c->easy, CURLOPT_READFUNCTION, on_body);
    curl_easy_setopt(c->easy, CURLOPT_READDATA, c);
    curl_easy_setopt(c->easy, CURLOPT_WRITEFUNCTION, on_answer);
    curl_easy_setopt(c->easy, CURLOPT_WRITEDATA, c);
    curl_easy_setopt(c->easy, CURLOPT_HEADERFUNCTION, on_header);
    curl_easy_setopt(c->easy, CURLOPT_HEADERDATA, c);
    curl_easy_setopt(c->easy, CURLOPT_UPLOAD_BUFFERSIZE, 512L << 10);
    curl_easy_setopt(c->easy, CURLOPT_NOSIGNAL, 1L);
    curl_easy_setopt(c->easy, CURLOPT_PROXY, "");
    curl_easy_setopt(c->easy, CURLOPT_HTTP_VERSION, (long)CURL_HTTP_VERSION_1_1);
}

static void conn_ask(struct conn *c, const char *method, const char *url, const char *query,
                     const char *body, uint64_t size)
{
    char full[8192];
    long status = 0;
    snprintf(full, sizeof(full), "%s%s%s", url, query[0] ? "?" : "", query);
    struct curl_slist *h = sign_request(&c->sign, method, url + c->work->path_at, query, NULL);
    h = curl_slist_append(h, "Expect:");
    c->body = body;
    c->left = size;
    c->len = 0;
    curl_easy_setopt(c->easy, CURLOPT_URL, full);
    curl_easy_setopt(c->easy, CURLOPT_HTTPHEADER, h);
    curl_easy_setopt(c->easy, CURLOPT_UPLOAD, 1L);
    curl_easy_setopt(c->easy, CURLOPT_CUSTOMREQUEST, method);
    curl_easy_setopt(c->easy, CURLOPT_INFILESIZE_LARGE, (curl_off_t)size);
    CURLcode r = curl_easy_perform(c->easy);
    curl_slist_free_all(h);
    curl_easy_getinfo(c->easy, CURLINFO_RESPONSE_CODE, &status);
    if (r != CURLE_OK || status != 200)
        die(full, r != CURLE_OK ? curl_easy_strerror(r) : c->answer);
}

/* ---- work ---- */

static void send_part(struct conn *c, size_t i)
{
    struct work *w = c->work;
    char query[2048];
    uint64_t at = i * w->part, n = w->size - at < w->part ? w->size - at : w->part;
    snprintf(query, sizeof(query), "partNumber=%zu&uploadId=%s", i + 1, w->upload);
    conn_ask(c, "PUT", w->url, query, w->bytes + at, n);
    memcpy(w->etags[i], c->etag, sizeof(c->etag));
    atomic_fetch_add(&w->sent, n);
}

static void send_file(struct conn *c, size_t i)
{
    struct work *w = c->work;
    char url[4096], path[4096];
    uint64_t size;
    snprintf(url, sizeof(url), "%s/%s", w->url, w->keys[i]);
    snprintf(path, sizeof(path), "%s/%s", w->dir, w->keys[i]);
    const char *p = map(path, &size);
    conn_ask(c, "PUT", url, "", p, size);
    if (size)
        munmap((void *)(uintptr_t)p, size);
    atomic_fetch_add(&w->sent, size);
}

static void *conn_run(void *arg)
{
    struct conn *c = arg;
    struct work *w = c->work;
    for (size_t i; (i = atomic_fetch_add(&w->next, 1)) < w->count;) {
        if (w->keys)
            send_file(c, i);
        else
            send_part(c, i);
    }
    return NULL;
}

static void run(struct work *w, struct conn *conns, int n)
{
    for (int i = 0; i < n; i++) {
        conn_open(&conns[i], w);
        if (pthread_create(&conns[i].id, NULL, conn_run, &conns[i]) != 0)
            die("thread", strerror(errno));
    }
    for (int i = 0; i < n; i++)
        pthread_join(conns[i].id, NULL);
}

static void upload_begin(struct work *w)
{
    struct conn c = {0};
    conn_open(&c, w);
    conn_ask(&c, "POST", w->url, "uploads=", "", 0);
    const char *id = strstr(c.answer, "<UploadId>");
    if (!id)
        die(w->url, "no upload");
    snprintf(w->upload, sizeof(w->upload), "%.*s", (int)strcspn(id + 10, "<"), id + 10);
    curl_easy_cleanup(c.easy);
}

static void upload_end(struct work *w)
{
    struct conn c = {0};
    char query[2048], *text = NULL;
    size_t n = 0;
    FILE *f = open_memstream(&text, &n);
    if (!f)
        die("memory", strerror(errno));
    fputs("<CompleteMultipartUpload>", f);
    for (size_t i = 0; i < w->count; i++)
        fprintf(f, "<Part><PartNumber>%zu</PartNumber><ETag>%s</ETag></Part>", i + 1, w->etags[i]);
    fputs("</CompleteMultipartUpload>", f);
    fclose(f);
    snprintf(query, sizeof(query), "uploadId=%s", w->upload);
    conn_open(&c, w);
    conn_ask(&c, "POST", w->url, query, text, n);
    curl_easy_cleanup(c.easy);
    free(text);
}

static void read_keys(struct work *w, const char *file)
{
    FILE *f = fopen(file, "re");
    char line[4096];
    if (!f)
        die(file, strerror(errno));
    while (fgets(line, sizeof(line), f)) {
        line[strcspn(line, "\n")] = '\0';
        w->keys = reallocarray(w->keys, w->count + 1, sizeof(*w->keys));
        if (!w->keys || !(w->keys[w->count++] = strdup(line)))
            die("memory", strerror(ENOMEM));
    }
    fclose(f);
}

int main(int argc, char **argv)
{
    struct work w = {.part = 16 << 20};
    const char *command = argc > 1 ? argv[1] : "";
    int n = 8, opt;
    optind = 2;
    while ((opt = getopt(argc, argv, "k:p:")) != -1) {
        if (opt == 'k')
            n = atoi(optarg);
        else if (opt == 'p')
            w.part = strtoull(optarg, NULL, 10) << 20;
        else
            return 2;
    }
    bool parts = strcmp(command, "parts") == 0;
    struct conn *conns = n > 0 ? calloc((size_t)n, sizeof(*conns)) : NULL;
    if (!conns || !w.part || argc - optind != (parts ? 2 : 3))
        die("usage", "rawput parts [-k N] [-p MIB] URL FILE | list [-k N] URL KEYS DIR");
    curl_global_init(CURL_GLOBAL_ALL);
    w.url = argv[optind];
    const char *host = strstr(w.url, "://");
    if (!host || !strchr(host + 3, '/'))
        die(w.url, "not a URL with a path");
    w.path_at = (size_t)(strchr(host + 3, '/') - w.url);

    double began = seconds();
    if (parts) {
        w.bytes = map(argv[optind + 1], &w.size);
        w.count = (size_t)((w.size + w.part - 1) / w.part);
        w.etags = calloc(w.count, sizeof(*w.etags));
        if (!w.etags)
            die("memory", strerror(ENOMEM));
        upload_begin(&w);
        run(&w, conns, n);
        upload_end(&w);
    } else {
        read_keys(&w, argv[optind + 1]);
        w.dir = argv[optind + 2];
        began = seconds();
        run(&w, conns, n);
    }
    struct rusage u;
    getrusage(RUSAGE_SELF, &u);
    printf("{\"seconds\": %.6f, \"bytes\": %llu, \"cpu_s\": %.4f}\n", seconds() - began,
           (unsigned long long)w.sent,
           (double)(u.ru_utime.tv_sec + u.ru_stime.tv_sec) +
               (double)(u.ru_utime.tv_usec + u.ru_stime.tv_usec) / 1e6);
    return 0;
}
