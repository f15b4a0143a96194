/* SPDX-License-Identifier: Apache-2.0 */
/* The rules for the sources and paths to which --hub-cache applies. */
#include "config/source/hub_cache.h"
#include "config/source/kinds.h"

#include "base/text.h"

#include <errno.h>
#include <string.h>

#define HUB_CACHE_PREFIX "models--"

/* The name of a data set or Space has a third component. */
static bool hub_cache_is_whole_model(const struct zc_source *src)
{
    return src->kind == &source_hub && !*src->prefix &&
           strchr(src->bucket, '/') == strrchr(src->bucket, '/');
}

int hub_cache_place(struct zc_plan_source *s, struct zc_error *err)
{
    if (*s->at || !hub_cache_is_whole_model(&s->src))
        return 0;
    const char *repository = s->src.bucket;
    int owner = (int)strcspn(repository, "/");
    char *at =
        zc_text_format(HUB_CACHE_PREFIX "%.*s--%s", owner, repository, repository + owner + 1);
    if (!at)
        return zc_error_set(err, -ENOMEM, "out of memory");
    free(s->at);
    s->at = at;
    return 0;
}

bool hub_cache_suits(const struct zc_plan_source *s)
{
    const char *slash = strrchr(s->at, '/'), *name = slash ? slash + 1 : s->at;
    return hub_cache_is_whole_model(&s->src) &&
           strncmp(name, HUB_CACHE_PREFIX, strlen(HUB_CACHE_PREFIX)) == 0;
}

int hub_cache_check(const struct zc_plan_source *s, struct zc_error *err)
{
    if (!hub_cache_is_whole_model(&s->src))
        return zc_error_option(err, "hub-cache",
                               "is only for whole models: write hf://ORG/NAME[@REVISION], and "
                               "mount a data set or a directory without the option");
    if (!*s->at)
        return zc_error_option(err, "hub-cache",
                               "needs a directory for the model: give the source the path "
                               "/" HUB_CACHE_PREFIX "ORG--NAME");
    return 0;
}
