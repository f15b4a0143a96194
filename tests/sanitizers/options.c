/* SPDX-License-Identifier: Apache-2.0 */
/* The default options of the sanitizers in zcache. Their allocator reads the clock to decide when it
 * returns memory. A preloaded clock then calls dlsym, which allocates, so that feature is off. */

/* NOLINTBEGIN(bugprone-reserved-identifier): the sanitizers' names */
const char *__asan_default_options(void);
const char *__asan_default_options(void)
{
    return "allocator_release_to_os_interval_ms=-1";
}

const char *__tsan_default_options(void);
const char *__tsan_default_options(void)
{
    return __asan_default_options();
}
/* NOLINTEND(bugprone-reserved-identifier) */
