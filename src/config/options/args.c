/* SPDX-License-Identifier: Apache-2.0 */
/* Memory management for struct zc_opt_args, which owns the strings that option values point to. */
#include "config/options/opt.h"

#include <string.h>

char *zc_opt_own(struct zc_opt_args *args, char *take)
{
    if (!take || !zc_resize(args->own, args->n_own + 1)) {
        free(take);
        return NULL;
    }
    args->own[args->n_own++] = take;
    return take;
}

void zc_opt_args_free(struct zc_opt_args *args)
{
    for (size_t i = 0; i < args->n_own; i++)
        free(args->own[i]);
    free(args->own);
    free(args->pos);
    free(args->scoped);
    memset(args, 0, sizeof(*args));
}
