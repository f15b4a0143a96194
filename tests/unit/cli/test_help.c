/* SPDX-License-Identifier: Apache-2.0 */
/* The tables of options are the truth: --help and the man pages must name every option in them, and
 * no other. */
#include "unit.h"

#include "cli/cli.h"
#include "config/options/limits.h"
#include "daemon/status/status.h"
#include "config/options/mountopts.h"

#include <ctype.h>
#include <stdio.h>
#include <string.h>

/* A man page with its markup taken out: "\-" becomes "-", "\fB" and the like go. */
static char *page(const char *name)
{
    char path[512];
    snprintf(path, sizeof(path), ZC_MAN_DIR "/%s", name);
    FILE *f = fopen(strcmp(name, "zcache-status.1") == 0 ? ZC_STATUS_PAGE : path, "r");
    if (!f)
        fail_msg("%s is missing", path);
    char *raw = calloc(1, 1 << 20), *out = calloc(1, 1 << 20), *w = out;
    size_t n = fread(raw, 1, (1 << 20) - 1, f);
    fclose(f);
    for (size_t i = 0; i < n; i++) {
        if (raw[i] == '\\' && raw[i + 1] == 'f') {
            i += 2;
        } else if (raw[i] != '\\') {
            *w++ = raw[i];
        }
    }
    free(raw);
    return out;
}

/* Is the word there, not as a part of a longer one? */
static bool has_word(const char *text, const char *word)
{
    size_t n = strlen(word);
    for (const char *s = text; (s = strstr(s, word)); s += n) {
        if ((s == text || (s[-1] != '-' && !isalnum((unsigned char)s[-1]))) && s[n] != '-' &&
            !isalnum((unsigned char)s[n]))
            return true;
    }
    return false;
}

static bool in_table(const struct zc_opt_table *t, const char *name, size_t n)
{
    if (n == 4 && memcmp(name, "help", 4) == 0)
        return true;
    for (size_t i = 0; i < t->n; i++) {
        if (strlen(t->opts[i].name) == n && memcmp(t->opts[i].name, name, n) == 0)
            return true;
    }
    return false;
}

/* Every "--word" that begins a line of options is in the table. `all` looks at each one in the
 * text. */
static void no_other(const char *where, const char *text, const struct zc_opt_table *t)
{
    for (const char *s = text; (s = strstr(s, "--")); s += 2) {
        size_t n = strspn(s + 2, "abcdefghijklmnopqrstuvwxyz0123456789-");
        if (n && (s == text || s[-1] != '-') && !in_table(t, s + 2, n))
            fail_msg("%s names --%.*s, which there is not", where, (int)n, s + 2);
    }
}

static void check(const struct zc_command *c)
{
    char name[64], word[80];
    zc_autobuf struct zc_buf help = {0};
    zc_cli_help_text(c, ZC_HELP_ALL, &help);
    snprintf(name, sizeof(name), "zcache-%s.1", c->name);
    zc_autofree char *man = page(name), *mount_page = page("zcache-mount.1");
    for (size_t i = 0; i < c->table->n; i++) {
        const struct zc_opt *o = &c->table->opts[i];
        snprintf(word, sizeof(word), "--%s", o->name);
        /* The page of serve lists the options that it lacks, and refers to mount for the rest. */
        bool hidden = o->flags & c->table->hidden;
        const char *described = c->table->hidden && !hidden ? mount_page : man;
        if (has_word(help.p, word) == hidden)
            fail_msg("'zcache %s --help' %s %s", c->name, hidden ? "names" : "does not name", word);
        if (!has_word(described, word))
            fail_msg("%s does not name %s", name, word);
        if (o->letter) {
            snprintf(word, sizeof(word), "-%c", o->letter);
            if (!has_word(help.p, word) || !has_word(described, word))
                fail_msg("%s or its help does not name %s", name, word);
        }
    }
    /* Only the lists: umount's text speaks of an option of mount. */
    char *list = strstr(help.p, "\nOptions:");
    assert_non_null(list);
    no_other("--help", list, c->table);
    char *options = strstr(man, ".SH OPTIONS");
    assert_non_null(options);
    char *end = strstr(options + 4, "\n.SH ");
    if (end)
        *end = 0;
    no_other(name, options, c->table);
}

static void every_option_is_described(void **state)
{
    for (const struct zc_command *c = zc_commands; c->name; c++)
        check(c);
}

/* "Default: 60s." of a text -> "60s". */
static bool default_word(const char *text, char word[64])
{
    const char *s = strstr(text, "Default: ");
    size_t n = s ? strcspn(s + 9, " ,;\n") : 0;
    if (n && s[9 + n - 1] == '.')
        n--;
    if (!n || n >= 64)
        return false;
    memcpy(word, s + 9, n);
    word[n] = 0;
    return true;
}

static bool follows_the_machine(const struct zc_opt *o)
{
    for (size_t i = 0; i < zc_limits_n; i++) {
        if (strcmp(zc_limits[i].option, o->name) == 0)
            return true;
    }
    return false;
}

/* The default that --help names is the one that an option has when it is not given, and the man
 * page has the same. Those that are words (the profile's, who mounts) or depend on the machine are
 * for the eye. */
static void defaults_are_true(void **state)
{
    zc_autofree char *man = page("zcache-mount.1");
    unsigned looked = 0;
    for (size_t i = 0; i < zc_mount_table.n; i++) {
        const struct zc_opt *o = &zc_mount_table.opts[i];
        struct zc_mount_opts plain, set;
        struct zc_opt_args args = {0};
        struct zc_error err;
        char word[64], head[80];
        bool number = o->type == ZC_OPT_SIZE || o->type == ZC_OPT_DURATION ||
                      o->type == ZC_OPT_UINT || o->type == ZC_OPT_TTL || o->type == ZC_OPT_RATIO ||
                      o->type == ZC_OPT_CHOICE;
        zc_mount_opts_init(&plain);
        zc_mount_opts_init(&set);
        if (!number || !default_word(o->help, word) ||
            zc_opt_set(zc_mount_table, o->name, word, &set, &args, &err) < 0 ||
            follows_the_machine(o)) {
            zc_opt_args_free(&args);
            continue;
        }
        if (memcmp(&set, &plain, sizeof(set)) != 0)
            fail_msg("--%s is not %s unless it is given", o->name, word);
        zc_opt_args_free(&args);
        snprintf(head, sizeof(head), ".BI --%s ", o->name);
        char *at = strstr(man, head), *end = at ? strstr(at, "\n.TP") : NULL, said[64];
        assert_non_null(end);
        *end = 0;
        if (!default_word(at, said) || strcmp(said, word) != 0)
            fail_msg("zcache-mount.1 has another default of --%s than %s", o->name, word);
        *end = '\n';
        looked++;
    }
    assert_int_equal(looked, 14);
}

/* The page that the build makes has each number of the compiled tables, in its object. */
static void every_number_is_described(void **state)
{
    zc_autofree char *man = page("zcache-status.1");
    for (const struct zc_status_group *g = zc_status_groups; g->name; g++) {
        char head[80];
        snprintf(head, sizeof(head), "\n.TP\n.B %s\n", g->name);
        char *at = strstr(man, head), *end = at ? strstr(at, "\n.RE\n") : NULL;
        if (!end)
            fail_msg("zcache-status.1 has no list of the numbers of %s", g->name);
        *end = 0;
        for (size_t i = 0; i < g->table->n; i++) {
            const struct zc_stat *s = &g->table->rows[i];
            char row[300];
            snprintf(row, sizeof(row), "\n.TP\n.B %s\n%c%s.", s->name,
                     toupper((unsigned char)s->help[0]), s->help + 1);
            if (!strstr(at, row))
                fail_msg("zcache-status.1 lacks in the list of %s:%s", g->name, row);
        }
        *end = '\n';
    }
}

static void the_file_s_page_has_the_options_of_sources(void **state)
{
    zc_autofree char *man = page("zcache.conf.5");
    for (size_t i = 0; i < zc_source_table.n; i++) {
        if (!has_word(man, zc_source_table.opts[i].name))
            fail_msg("zcache.conf.5 does not name %s", zc_source_table.opts[i].name);
    }
}

static void every_command_is_in_the_first_page(void **state)
{
    zc_autofree char *man = page("zcache.1");
    for (const struct zc_command *c = zc_commands; c->name; c++) {
        char word[80];
        snprintf(word, sizeof(word), "zcache-%s", c->name);
        assert_true(has_word(man, word));
    }
}

static void names_and_letters_are_used_once(void **state)
{
    for (const struct zc_command *c = zc_commands; c->name; c++) {
        for (size_t i = 0; i < c->table->n; i++) {
            const struct zc_opt *a = &c->table->opts[i];
            assert_true(a->letter != 'h');
            assert_true(a->letter != 'o' || c->table != &zc_mount_table); /* mount(8)'s */
            assert_true((a->type == ZC_OPT_FLAG) == (a->arg == NULL));
            for (size_t k = 0; k < i; k++) {
                const struct zc_opt *b = &c->table->opts[k];
                assert_string_not_equal(a->name, b->name);
                assert_true(!a->letter || a->letter != b->letter);
            }
        }
    }
}

static int call(const char *const *words)
{
    char *argv[16];
    int argc = 0;
    for (; words[argc]; argc++)
        argv[argc] = (char *)words[argc];
    argv[argc] = NULL;
    return zc_cli_main(argc, argv);
}
#define CALL(...) call((const char *const[]){__VA_ARGS__, NULL})

/* The call writes this to the standard error. */
static void says(const char *want, const char *const *words)
{
    char said[1000];
    int kept = dup(STDERR_FILENO);
    FILE *f = tmpfile();
    assert_non_null(f);
    dup2(fileno(f), STDERR_FILENO);
    call(words);
    dup2(kept, STDERR_FILENO);
    close(kept);
    rewind(f);
    said[fread(said, 1, sizeof(said) - 1, f)] = 0;
    fclose(f);
    if (!strstr(said, want))
        fail_msg("'%s' has no '%s'", said, want);
}
#define SAYS(want, ...) says(want, (const char *const[]){__VA_ARGS__, NULL})

static void near_misses_of_commands(void **state)
{
    SAYS("did you mean 'zcache umount'?", "zcache", "unmount", "/mnt");
    SAYS("did you mean 'zcache mount'?", "zcache", "moutn");
    SAYS("did you mean 'zcache list'?", "zcache", "ls");
    SAYS("did you mean 'zcache status'?", "zcache", "stats");
    SAYS("did you mean 'zcache warm'?", "zcache", "preload");
    SAYS("did you mean 'zcache source add'?", "zcache", "add");
    SAYS("did you mean 'zcache list'?", "zcache", "help", "ls");
    SAYS("'zcache status --json' has", "zcache", "warm", "--json", "/mnt");
    SAYS("a command comes first", "zcache", "--endpoint-url", "http://h");
    SAYS("unknown command 'xyzzy'\n", "zcache", "xyzzy");
    SAYS("'/' is not in a zcache mount", "zcache", "source", "ls", "/");
    SAYS("'/' is not in a zcache mount", "zcache", "staged", "ls", "/");
}

static void exit_statuses(void **state)
{
    assert_int_equal(CALL("zcache"), ZC_EXIT_USAGE);
    assert_int_equal(CALL("zcache", "--version"), ZC_EXIT_OK);
    assert_int_equal(CALL("zcache", "version"), ZC_EXIT_OK);
    assert_int_equal(CALL("zcache", "-v"), ZC_EXIT_OK);
    assert_int_equal(CALL("zcache", "--help"), ZC_EXIT_OK);
    assert_int_equal(CALL("zcache", "bogus"), ZC_EXIT_USAGE);
    assert_int_equal(CALL("zcache", "--bogus"), ZC_EXIT_USAGE);
    for (const struct zc_command *c = zc_commands; c->name; c++) {
        assert_int_equal(CALL("zcache", c->name, "--help"), ZC_EXIT_OK);
        assert_int_equal(CALL("zcache", c->name, "--bogus"), ZC_EXIT_USAGE);
    }
    assert_int_equal(CALL("zcache", "mount"), ZC_EXIT_USAGE);
    assert_int_equal(CALL("zcache", "mount", "ftp://x/y", "/nowhere/at/all"), ZC_EXIT_USAGE);
    assert_int_equal(
        CALL("zcache", "mount", "-o", "rw,read-only", "file:///etc", "/nowhere/at/all"),
        ZC_EXIT_USAGE);
    assert_int_equal(CALL("zcache", "mount", "file:///etc", "/nowhere/at/all"), ZC_EXIT_FAIL);
    assert_int_equal(CALL("zcache", "mount", "file:///etc", "/etc/passwd"), ZC_EXIT_FAIL);
    assert_int_equal(CALL("zcache", "warm"), ZC_EXIT_USAGE);
    assert_int_equal(CALL("zcache", "warm", "/"), ZC_EXIT_FAIL);
    assert_int_equal(CALL("zcache", "free", "/"), ZC_EXIT_FAIL);
    assert_int_equal(CALL("zcache", "status", "/"), ZC_EXIT_FAIL);
    assert_int_equal(CALL("zcache", "umount", "/"), ZC_EXIT_FAIL);
    assert_int_equal(CALL("/sbin/mount.zcache", "--help"), ZC_EXIT_OK);
    assert_int_equal(
        CALL("mount.zcache", "s3://bucket", "/mnt", "-f", "-o", "rw,_netdev,cache_size=1GiB"),
        ZC_EXIT_OK);
    assert_int_equal(CALL("mount.zcache", "s3://bucket", "/mnt", "-f", "-o", "bogus"), 1);
    assert_int_equal(CALL("mount.zcache", "file:///etc", "/nowhere/at/all"), 32);
    assert_int_equal(CALL("mount.zcache", "s3://bucket", "/mnt", "-o", "bogus", "-sfnv"),
                     ZC_EXIT_OK);
    assert_int_equal(CALL("mount.zcache", "s3://bucket"), 1);
    assert_int_equal(CALL("/sbin/umount.fuse.zcache"), 1);
    assert_int_equal(CALL("umount.zcache", "/mnt", "-x"), 1);
    assert_int_equal(CALL("umount.fuse.zcache", "/", "-nv", "-t", "fuse.zcache"), 32);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_option_is_described),
        cmocka_unit_test(defaults_are_true),
        cmocka_unit_test(every_number_is_described),
        cmocka_unit_test(the_file_s_page_has_the_options_of_sources),
        cmocka_unit_test(every_command_is_in_the_first_page),
        cmocka_unit_test(names_and_letters_are_used_once),
        cmocka_unit_test(near_misses_of_commands),
        cmocka_unit_test(exit_statuses),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
