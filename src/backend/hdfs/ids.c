/* SPDX-License-Identifier: Apache-2.0 */
/*
 * HDFS knows owners by name, the kernel by number. The name services of this machine translate, and
 * may take their time (LDAP), so that answers are remembered for some minutes. A name that this
 * machine does not know has no number: the mount then shows the file as its own.
 */
#include "backend/hdfs/internal.h"

#include <errno.h>
#include <grp.h>
#include <pwd.h>
#include <search.h>
#include <string.h>

#define IDS_MAX 8192u /* answers, after which all are forgotten */
#define IDS_TTL_NS (600 * ZC_NS_PER_S)
#define IDS_NAME_MAX 256

struct ids_entry {
    bool group;
    const char *name; /* lies behind the entry */
    uint32_t id;
    int64_t until_ns;
};

struct hdfs_ids {
    pthread_mutex_t lock;
    void *tree; /* of tsearch */
    unsigned n;
};

struct hdfs_ids *hdfs_ids_new(void)
{
    struct hdfs_ids *ids = calloc(1, sizeof(*ids));
    if (ids)
        pthread_mutex_init(&ids->lock, NULL);
    return ids;
}

void hdfs_ids_free(struct hdfs_ids *ids)
{
    if (!ids)
        return;
    tdestroy(ids->tree, free);
    pthread_mutex_destroy(&ids->lock);
    free(ids);
}

static int ids_order(const void *a, const void *b)
{
    const struct ids_entry *x = a, *y = b;
    return x->group != y->group ? x->group - y->group : strcmp(x->name, y->name);
}

/* What has no name, or one that is too long, has no number either. */
static bool ids_look(struct hdfs_ids *ids, const char *name, bool group, uint32_t *id)
{
    *id = ZC_ID_UNSET;
    if (!name || !*name || strlen(name) >= IDS_NAME_MAX)
        return true;
    pthread_mutex_lock(&ids->lock);
    struct ids_entry **at = tfind(&(struct ids_entry){group, name}, &ids->tree, ids_order);
    bool known = at && zc_now_ns() < (*at)->until_ns;
    if (known)
        *id = (*at)->id;
    pthread_mutex_unlock(&ids->lock);
    return known;
}

/* Not remembering costs only time. */
static void ids_keep(struct hdfs_ids *ids, const char *name, bool group, uint32_t id)
{
    struct ids_entry *e = malloc(sizeof(*e) + strlen(name) + 1);
    if (!e)
        return;
    *e = (struct ids_entry){group, strcpy((char *)(e + 1), name), id, zc_now_ns() + IDS_TTL_NS};
    pthread_mutex_lock(&ids->lock);
    if (++ids->n % IDS_MAX == 0)
        tdestroy(zc_steal_ptr(&ids->tree), free);
    struct ids_entry **at = tsearch(e, &ids->tree, ids_order), *old = at ? *at : e;
    if (at)
        *at = e;
    pthread_mutex_unlock(&ids->lock);
    if (!at || old != e)
        free(old);
}

bool hdfs_ids_known(struct hdfs_ids *ids, const char *owner, const char *group, struct hdfs_id *out)
{
    struct hdfs_id id;
    bool known = ids_look(ids, owner, false, &id.uid) && ids_look(ids, group, true, &id.gid);
    if (known)
        *out = id;
    return known;
}

static uint32_t ids_ask(const char *name, bool group)
{
    size_t n = 4096;
    uint32_t id = ZC_ID_UNSET;
    int r;
    do {
        zc_autofree char *buf = malloc(n);
        if (!buf)
            return id;
        if (group) {
            struct group g, *found = NULL;
            r = getgrnam_r(name, &g, buf, n, &found);
            if (r == 0 && found)
                id = found->gr_gid;
        } else {
            struct passwd p, *found = NULL;
            r = getpwnam_r(name, &p, buf, n, &found);
            if (r == 0 && found)
                id = found->pw_uid;
        }
        n *= 4;
    } while (r == ERANGE && n <= ((size_t)4 << 20));
    return id;
}

char *hdfs_ids_name(uint32_t id, bool group)
{
    char buf[4096];
    struct passwd p, *user = NULL;
    struct group g, *found = NULL;
    if (group && getgrgid_r(id, &g, buf, sizeof(buf), &found) == 0 && found)
        return strdup(g.gr_name);
    if (!group && getpwuid_r(id, &p, buf, sizeof(buf), &user) == 0 && user)
        return strdup(p.pw_name);
    return NULL;
}

struct hdfs_id hdfs_ids_find(struct hdfs_ids *ids, const char *owner, const char *group)
{
    struct hdfs_id id;
    if (!ids_look(ids, owner, false, &id.uid))
        ids_keep(ids, owner, false, id.uid = ids_ask(owner, false));
    if (!ids_look(ids, group, true, &id.gid))
        ids_keep(ids, group, true, id.gid = ids_ask(group, true));
    return id;
}
