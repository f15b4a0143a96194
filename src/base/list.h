/* SPDX-License-Identifier: Apache-2.0 */
/* Intrusive doubly linked list with a sentinel head. It is not thread-safe; the list's owner
 * provides the locking. */
#ifndef ZC_LIST_H
#define ZC_LIST_H

#include "base/base.h"

struct zc_list {
    struct zc_list *next, *prev;
};

#define ZC_LIST_INIT(name) {&(name), &(name)}

static inline void zc_list_init(struct zc_list *l)
{
    l->next = l->prev = l;
}

static inline bool zc_list_empty(const struct zc_list *l)
{
    return l->next == l;
}

static inline void zc_list_insert(struct zc_list *prev, struct zc_list *n)
{
    n->prev = prev;
    n->next = prev->next;
    prev->next->prev = n;
    prev->next = n;
}

static inline void zc_list_push_back(struct zc_list *head, struct zc_list *n)
{
    zc_list_insert(head->prev, n);
}

static inline void zc_list_push_front(struct zc_list *head, struct zc_list *n)
{
    zc_list_insert(head, n);
}

/* Unlinks n and reinitializes it as an empty list, so a second call is harmless. */
static inline void zc_list_del(struct zc_list *n)
{
    n->prev->next = n->next;
    n->next->prev = n->prev;
    zc_list_init(n);
}

static inline struct zc_list *zc_list_pop_front(struct zc_list *head)
{
    struct zc_list *n = head->next;
    if (n == head)
        return NULL;
    zc_list_del(n);
    return n;
}

/* Moves all entries of `from` to the end of `to`. */
static inline void zc_list_splice(struct zc_list *to, struct zc_list *from)
{
    if (zc_list_empty(from))
        return;
    from->next->prev = to->prev;
    to->prev->next = from->next;
    from->prev->next = to;
    to->prev = from->prev;
    zc_list_init(from);
}

static inline size_t zc_list_count(const struct zc_list *head)
{
    size_t n = 0;
    for (const struct zc_list *it = head->next; it != head; it = it->next)
        n++;
    return n;
}

#define zc_list_entry(ptr, type, member) zc_container_of(ptr, type, member)
/* Like zc_list_entry, but returns NULL if `ptr` is the list head. */
#define zc_list_item(head, ptr, type, member)                                                      \
    ((ptr) == (head) ? NULL : zc_list_entry(ptr, type, member))

/* Loops that bind `type *x` to each entry in turn. The body of zc_list_each_safe may unlink and
 * free x. zc_list_drain unlinks x before it runs the body. */
#define zc_list_each(type, x, head, member)                                                        \
    for (type *x = zc_list_item(head, (head)->next, type, member); x;                              \
         x = zc_list_item(head, x->member.next, type, member))
#define zc_list_each_safe(type, x, head, member)                                                   \
    for (type *x = zc_list_item(head, (head)->next, type, member), *after_##x;                     \
         x && (after_##x = zc_list_item(head, x->member.next, type, member), true); x = after_##x)
#define zc_list_drain(type, x, head, member)                                                       \
    for (type * x;                                                                                 \
         !zc_list_empty(head) && (x = zc_list_entry(zc_list_pop_front(head), type, member));)

#endif
