/* SPDX-License-Identifier: Apache-2.0 */
/* The brief form of `zcache status`, which fits one screen of a terminal. */
#include "cli/status.h"

#define BRIEF_MIN_ROWS 24 /* a shorter terminal scrolls, instead of losing the remedies */
#define SHELL_ROWS 2      /* for the command line and the next prompt */

static void brief_title(struct screen *s, const json_t *v)
{
    char note[96];
    snprintf(note, sizeof(note), "zcache %s, up %s", zc_json_text(v, "version"),
             STATUS_TIME(v, "uptime_s"));
    screen_title(s, zc_json_text(v, "mountpoint"), note);
}

static void brief_hit_ratio(struct screen *s, const json_t *v)
{
    uint64_t hits = zc_json_count(v, "fetch.hits"), opens = hits + zc_json_count(v, "fetch.misses");
    double share = opens ? (double)hits / (double)opens : 0;
    screen_label(s, "hit ratio");
    screen_gauge(s, SCREEN_GREEN, share);
    if (opens)
        screen_wrap(s, SCREEN_PLAIN, "%.1f%% of %s", 100 * share, ZC_COUNTED(opens, "open"));
    else
        screen_wrap(s, SCREEN_PLAIN, "no opens counted");
}

static void brief_unsent(struct screen *s, const json_t *v, size_t left_behind)
{
    if (left_behind)
        screen_row(s, "left behind", "%s of earlier mounts; --all shows what to do",
                   ZC_COUNTED(left_behind, "unsent file"));
    else if (json_object_get(v, "stage") && !zc_json_count(v, "stage.unsent"))
        screen_row(s, "unsent", "none");
    status_stage_print(s, v);
}

void status_brief_print(const json_t *v, size_t left_behind)
{
    autoscreen s = screen_new();
    brief_title(&s, v);
    status_health_print(&s, v);

    screen_section(&s, SCREEN_MAJOR);
    status_fill_print(&s, zc_json_count(v, "cache.used_bytes"), status_cache_limit(v),
                      zc_json_count(v, "cache.objects"));
    status_cache_limit_print(&s, v);
    brief_hit_ratio(&s, v);
    status_kernel_view_print(&s, v);

    screen_section(&s, SCREEN_MINOR);
    brief_unsent(&s, v, left_behind);

    screen_section(&s, SCREEN_MAJOR);
    status_verdict_print(&s, v);
    status_suggest_writable(&s, v);

    screen_section(&s, SCREEN_MINOR);
    status_waits_print(&s, v);
    status_cluster_row(&s, v);
    status_pins_print(&s, v, json_object_get(v, "cluster") != NULL);
    status_renames_print(&s, v);
    status_locks_print(&s, v);
    status_loading_print(&s, v);
    status_suggest_frozen(&s, v);

    screen_section(&s, SCREEN_MINOR);
    screen_newline(&s);
    screen_section(&s, SCREEN_MINOR);
    status_sources_table(&s, json_object_get(v, "sources"));

    screen_section(&s, SCREEN_MINOR);
    screen_title(&s, "", "--all shows every row");
    screen_print(&s, ZC_MAX(s.rows, (size_t)BRIEF_MIN_ROWS) - SHELL_ROWS, "");
}
