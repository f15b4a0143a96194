/* SPDX-License-Identifier: Apache-2.0 */
/* The horizon of the eviction policy, a minimum over a sliding window of time steps. */
#include "data/cache/policy_horizon.h"

static uint32_t earlier(uint32_t now, uint32_t a, uint32_t b)
{
    return now - a > now - b ? a : b;
}

void horizon_note(struct horizon *h, uint32_t now, uint32_t last)
{
    uint32_t *current = &h->of_step[h->step % ZC_ARRAY_SIZE(h->of_step)];
    *current = earlier(now, *current, last);
    h->earliest = earlier(now, h->earliest, last);
}

void horizon_advance(struct horizon *h, uint32_t now)
{
    h->of_step[++h->step % ZC_ARRAY_SIZE(h->of_step)] = h->earliest = now;
    for (size_t i = 0; i < ZC_ARRAY_SIZE(h->of_step); i++)
        h->earliest = earlier(now, h->earliest, h->of_step[i]);
}

bool horizon_excludes(const struct horizon *h, uint32_t now, uint32_t last)
{
    return h->step > ZC_POLICY_STEPS && now - last > now - h->earliest;
}
