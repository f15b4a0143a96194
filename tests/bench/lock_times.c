/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A preloaded library that adds up the time for which each mutex, and each read-write lock's writer,
 * is held. The table is the file that LOCK_TIMES names, and tests/bench/ceilings reads it.
 *
 * It uses the real clock, so the process needs a scheduling class in which it is not preempted.
 */
#include <dlfcn.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

#define ENTRIES 65536U
#define PROBES 16U /* a lock that finds no entry is a late one, such as that of a single file */

/* All members but `lock` change only while the lock is held. Locks that have had the same address
 * count as one, which can only lower a ceiling. */
struct entry {
    _Atomic uintptr_t lock;
    int64_t since_ns; /* 0 unless it is held exclusively */
    int64_t held_ns;
    int64_t longest_ns;
    uintptr_t site; /* the code that has ended the longest hold */
};

static struct entry *table;

#define REAL(name)                                                                                 \
    ({                                                                                             \
        static typeof(name) *_Atomic real;                                                         \
        if (!real)                                                                                 \
            real = (typeof(name) *)dlsym(RTLD_NEXT, #name);                                        \
        real;                                                                                      \
    })

[[gnu::constructor]] static void table_map(void)
{
    const char *path = getenv("LOCK_TIMES");
    int fd = path ? open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0600) : -1;
    if (fd < 0 || ftruncate(fd, ENTRIES * sizeof(*table)) < 0)
        abort();
    table = mmap(NULL, ENTRIES * sizeof(*table), PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    if (table == MAP_FAILED)
        abort();
    close(fd);
}

static int64_t now_ns(void)
{
    struct timespec t;
    clock_gettime(CLOCK_MONOTONIC, &t);
    return t.tv_sec * 1'000'000'000 + t.tv_nsec;
}

static struct entry *entry_of(const void *lock)
{
    uintptr_t address = (uintptr_t)lock;
    for (uintptr_t i = 0; table && i < PROBES; i++) {
        struct entry *e = &table[((address * 0x9e3779b97f4a7c15U >> 40) + i) % ENTRIES];
        uintptr_t found = e->lock;
        if (found == address ||
            (!found && atomic_compare_exchange_strong(&e->lock, &found, address)))
            return e;
    }
    return NULL;
}

/* Returns `result`, which is that of the call that has taken the lock. */
static int hold_begin(const void *lock, int result)
{
    struct entry *e = entry_of(lock);
    if (e)
        e->since_ns = now_ns();
    return result;
}

static void hold_end(const void *lock, const void *site)
{
    struct entry *e = entry_of(lock);
    if (!e || !e->since_ns)
        return;
    int64_t ns = now_ns() - e->since_ns;
    e->since_ns = 0;
    e->held_ns += ns;
    if (ns > e->longest_ns) {
        e->longest_ns = ns;
        e->site = (uintptr_t)site;
    }
}

// NOLINTBEGIN(readability-inconsistent-declaration-parameter-name): glibc's names are reserved
int pthread_mutex_lock(pthread_mutex_t *lock)
{
    return hold_begin(lock, REAL(pthread_mutex_lock)(lock));
}

int pthread_mutex_trylock(pthread_mutex_t *lock)
{
    int r = REAL(pthread_mutex_trylock)(lock);
    return r ? r : hold_begin(lock, r);
}

int pthread_mutex_unlock(pthread_mutex_t *lock)
{
    hold_end(lock, __builtin_return_address(0));
    return REAL(pthread_mutex_unlock)(lock);
}

int pthread_cond_wait(pthread_cond_t *cond, pthread_mutex_t *lock)
{
    hold_end(lock, __builtin_return_address(0));
    return hold_begin(lock, REAL(pthread_cond_wait)(cond, lock));
}

int pthread_cond_timedwait(pthread_cond_t *cond, pthread_mutex_t *lock,
                           const struct timespec *until)
{
    hold_end(lock, __builtin_return_address(0));
    return hold_begin(lock, REAL(pthread_cond_timedwait)(cond, lock, until));
}

int pthread_rwlock_wrlock(pthread_rwlock_t *lock)
{
    return hold_begin(lock, REAL(pthread_rwlock_wrlock)(lock));
}

int pthread_rwlock_unlock(pthread_rwlock_t *lock)
{
    hold_end(lock, __builtin_return_address(0));
    return REAL(pthread_rwlock_unlock)(lock);
}
// NOLINTEND(readability-inconsistent-declaration-parameter-name)
