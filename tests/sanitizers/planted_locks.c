/* SPDX-License-Identifier: Apache-2.0 */
/* Deliberate locking errors that lock_order.c must detect: planted_locks NAME. See
 * meson.build. */
#include "base/lock.h"

#include <pthread.h>
#include <string.h>

static pthread_mutex_t many[42] = {[0 ... 41] = PTHREAD_MUTEX_INITIALIZER};

static void both(pthread_mutex_t *outer, pthread_mutex_t *inner)
{
    pthread_mutex_lock(outer);
    pthread_mutex_lock(inner);
    pthread_mutex_unlock(inner);
    pthread_mutex_unlock(outer);
}

/* Creates a cycle through three kinds of locks, using two different locks of the first kind. */
static void ring(void)
{
    pthread_mutex_t kind[2];
    pthread_rwlock_t shared;
    for (volatile int i = 0; i < 2; i++)
        pthread_mutex_init(&kind[i], NULL);
    pthread_rwlock_init(&shared, NULL);
    both(&kind[0], &many[0]);
    pthread_mutex_lock(&many[0]);
    pthread_rwlock_wrlock(&shared);
    pthread_mutex_unlock(&many[0]);
    pthread_mutex_lock(&kind[1]);
}

static void lock_and_assert(pthread_mutex_t *lock)
{
    pthread_mutex_lock(lock);
    zc_assert_locked(lock);
}

/* Asserts a lock that was released, while another one of the same kind is held. */
static void wrong_lock(void)
{
    pthread_mutex_t kind[2];
    for (volatile int i = 0; i < 2; i++) {
        pthread_mutex_init(&kind[i], NULL);
        lock_and_assert(&kind[i]);
    }
    pthread_mutex_unlock(&kind[0]);
    zc_assert_locked(&kind[0]);
}

int main(int argc, char **argv)
{
    if (argc > 1 && strcmp(argv[1], "not-held") == 0) {
        wrong_lock();
        return 0;
    }
    if (argc > 1 && strcmp(argv[1], "ring") == 0) {
        ring();
        return 0;
    }
    for (int i = 1; i < 42; i++)
        both(&many[i], &many[0]);
    return 0;
}
