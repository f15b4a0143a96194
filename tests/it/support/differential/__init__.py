# SPDX-License-Identifier: Apache-2.0
"""The differential test of the write path, which compares interrupted and restarted jobs on a mount and on ext4.

    programs.py    the programs, whose longer sources are in jobs/
    cases.py       the matrix of programs, endings, nodes, stores and write modes
    neighbours.py  the matrix of programs beside another job's save, and its accepted differences
    trees.py       directory contents as values
    reference.py   runs a program on ext4
    mounted.py     runs cases on a cluster of two nodes
    store.py       the proxy that delays or fails uploads, and records each state of the store
    clock.py       the clock of the daemons and the cases
    compare.py     finds the differences
    accepted.py    the table of accepted differences

Sequences of jobs on the same nodes are compared with the store instead:

    sequences.py     draws the jobs, and the events between them
    sequence_run.py  runs them
    history.py       checks what each job has seen and downloaded

The fault enumeration uses the same proxy and trees:

    small_programs.py  its programs
    enumeration.py     runs them with a fault at each request, and checks the store"""
