/* SPDX-License-Identifier: Apache-2.0 */
/* The parsers for the headers RateLimit and Link. */
#include "backend/hub/headers.h"

#include <errno.h>
#include <string.h>
#include <strings.h>

/* Finds `name`, such as "t=", among the parameters of the first item of a comma-separated list.
 * Returns the start of its value without a quote, or NULL. */
static const char *header_parameter(const char *item, const char *name)
{
    size_t n = strlen(name);
    for (item += strcspn(item, ";,"); *item == ';'; item += strcspn(item, ";,")) {
        item += strspn(item, "; \t");
        if (strncasecmp(item, name, n) == 0)
            return item + n + (item[n] == '"');
    }
    return NULL;
}

int hub_rate_limit_s(const char *header)
{
    long longest = -1;
    for (const char *item = header; *item; item += strspn(item, ",")) {
        const char *remaining = header_parameter(item, "r="), *reset = header_parameter(item, "t=");
        if (remaining && *remaining == '0' && reset && *reset >= '0' && *reset <= '9')
            longest = ZC_MAX(longest, strtol(reset, NULL, 10));
        item += strcspn(item, ",");
    }
    return (int)ZC_MIN(longest, (long)HUB_PAUSE_MAX_S);
}

int hub_next_page(const char *header, char **target)
{
    for (const char *url = strchr(header, '<'), *end; url; url = strchr(end, '<')) {
        end = strchr(url, '>');
        if (!end)
            return -EBADMSG;
        const char *relation = header_parameter(end, "rel=");
        if (!relation || strncasecmp(relation, "next", 4) != 0 || !strchr("\" ;,", relation[4]))
            continue;
        const char *mark = memchr(url, '?', (size_t)(end - url));
        if (!mark || mark + 1 == end)
            return -EBADMSG;
        *target = strndup(url + 1, (size_t)(end - url) - 1);
        return *target ? 1 : -ENOMEM;
    }
    return 0;
}
