/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The table of the precedence policy. docs/reference/writing.md presents it to users.
 *
 * Even a save that has not succeeded precedes some deletions. A separate process may prune old
 * checkpoints as soon as it sees the new one, and torch.save ignores the result of close. A
 * temporary file does too, because some applications delete x before they rename x.tmp to it.
 */
#include "data/staging/policy/precedence.h"

#define NONE SCOPE_NONE
#define SERIES SCOPE_SERIES
#define DIRECTORY SCOPE_DIRECTORY
#define TREE SCOPE_TREE
#define SOURCE SCOPE_SOURCE

enum save_scope precedence_decide(enum save_state state, enum name_change change)
{
    /* clang-format off */
    static const enum save_scope table[SAVE_STATES][NAME_CHANGES] = {
        /*                   unlink     newer file journal    new name */
        [SAVE_NONE]       = {NONE,      NONE,      NONE,      NONE},
        [SAVE_REJECTED]   = {DIRECTORY, SERIES,    SERIES,    NONE},
        [SAVE_AWAITED]    = {SERIES,    SERIES,    SERIES,    NONE},
        [SAVE_TEMPORARY]  = {DIRECTORY, DIRECTORY, DIRECTORY, NONE},
        [SAVE_UNREPORTED] = {SOURCE,    TREE,      SERIES,    TREE},
        [SAVE_CONFIRMED]  = {SOURCE,    TREE,      DIRECTORY, TREE},
    };
    /* clang-format on */
    return table[state][change];
}
