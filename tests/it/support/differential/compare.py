# SPDX-License-Identifier: Apache-2.0
"""The comparison of a run on the mount with the runs on ext4.

    aspect        compares                                            kinds
    predecessor   its result                                          status, output
    view          the files that the successor finds                  those of files, and error
    successor     its result                                          status, output
    store         the final contents                                  those of files, and late
    nodes         each node's final view with the store               those of files, and error
    checkpoint    each state of the store with the whole checkpoints  none, older, early_marker

A file is `missing`, `extra`, `undeleted` or `previous` (both as before the predecessor), `empty`, `intermediate` (as
ext4 had it at some time during the predecessor's run) or `wrong`."""

from typing import NamedTuple

from .accepted import acceptance
from .cases import IN_CALL, INITIAL, PREDECESSOR, SUCCESSOR
from .programs import PROGRAMS
from .trees import DIRECTORY, comparable, matches


class Difference(NamedTuple):
    aspect: str
    kind: str
    path: str = ""


def _files(tree, patterns):
    return {path: data for path, data in comparable(tree).items() if data != DIRECTORY and matches(path, patterns)}


class Comparison:
    def __init__(self, reference, run):
        self.reference, self.run, self.program = reference, run, PROGRAMS[run.case.program]
        self.initial = reference.initial(self.program)

    def _history(self):
        return self.reference.history(self.program, self.initial, PREDECESSOR)

    def _kind(self, path, found, expected):
        if found is None:
            return "missing"
        if found == comparable(self.initial).get(path):
            return "undeleted" if expected is None else "previous"
        if expected is None:
            return "extra"
        if found == b"":
            return "empty"
        return "intermediate" if any(comparable(state).get(path) == found for state in self._history()) else "wrong"

    def _trees(self, aspect, found, expected):
        found, expected = comparable(found), comparable(expected)
        return {Difference(aspect, self._kind(path, found.get(path), expected.get(path)), path)
                for path in found | expected if found.get(path) != expected.get(path)}

    def _view(self, aspect, view, expected):
        errors = {Difference(aspect, "error", line) for line in view.errors.decode().splitlines()}
        return errors | self._trees(aspect, view.tree, expected)

    @staticmethod
    def _results(aspect, found, expected):
        return {Difference(aspect, kind) for kind in ("status", "output")
                if getattr(found, kind) != getattr(expected, kind)}

    def _restart(self, left):
        """Compares the successor with one on ext4 that starts in the tree `left`.

        A difference in the view is reported once: its consequences on ext4 are allowed too, except for a failure."""
        run, stored = self.run, self.run.bucket.states[-1]
        result, final = self.reference.run(self.program, left, SUCCESSOR)
        successor, store = self._results("successor", run.successor, result), self._trees("store", stored, final)
        view = self._view("view", run.view, left)
        if view:
            result, final = self.reference.run(self.program, run.view.tree, SUCCESSOR)
            successor &= self._results("successor", run.successor, result) | {Difference("successor", "status")}
            paths = {difference.path for difference in self._trees("store", stored, final)}
            store = {difference for difference in store if difference.path in paths}
        return view | successor | {d._replace(kind="late") if self._is_late(d.path, final) else d for d in store}

    def _is_late(self, path, final):
        """Returns whether the store has a change of the predecessor to a path that the successor has left alone."""
        initial, seen, expected, stored, *history = (
            comparable(tree).get(path)
            for tree in (self.initial, self.run.view.tree, final, self.run.bucket.states[-1], *self._history()))
        if stored is None:
            return seen == expected and history[-1] is None
        return (seen == expected or stored == DIRECTORY) and stored != initial and stored in history

    def _checkpoints(self, left):
        """Checks that each state of the store has a checkpoint, unless ext4 passes through the same state."""
        program, reference = self.program, self.reference
        starts = [({}, INITIAL), (self.initial, PREDECESSOR), (left, SUCCESSOR), (self.run.view.tree, SUCCESSOR)]
        saves = []
        for tree, generation in starts:
            result, saved = reference.run(program, tree, generation)
            if result.status == 0:
                files, marker = (_files(saved, patterns.replace("$N", str(generation))).items()
                                 for patterns in (program.checkpoint, program.marker))
                assert files, f"{program.name} saves no checkpoint"
                saves.append((generation, files, marker))

        def whole_generations(state):
            if "db-journal" in state:  # SQLite would roll the database back
                return set()
            return {generation for generation, files, _ in saves if files <= comparable(state).items()}

        def ext4_has(state):
            patterns = program.checkpoint.replace("$N", "?")
            files = _files(state, patterns)
            runs = starts[1:] if whole_generations(self.run.view.tree) else starts[1:-1]
            return files == _files(left, patterns) or any(
                files == _files(other, patterns) for start in runs for other in reference.history(program, *start))

        newest = INITIAL
        for state in self.run.bucket.states:
            present, whole = comparable(state).items(), whole_generations(state)
            if any(marker and marker <= present and generation not in whole for generation, _, marker in saves):
                yield Difference("checkpoint", "early_marker")
            elif not whole and not ext4_has(state):
                yield Difference("checkpoint", "none")
            elif whole and max(whole) < newest:
                yield Difference("checkpoint", "older")
            newest = max(whole | {newest})

    def _distance(self, differences):
        return sum(not acceptance(self.run, difference) for difference in differences), len(differences)

    def _state_at_kill(self):
        """Returns the state of ext4 that best explains a kill inside a call, after the obstructed data was written."""
        run, states = self.run, self._history()
        if run.predecessor.status == 0:  # it was already exiting
            return states[-1]
        if written := run.bucket.first_obstructed:
            states = states[next((i for i, state in enumerate(states) if written in state.values()), 0):]
        faults = [self._distance(self._view("view", run.view, state))[0] for state in states]
        return min((state for state, count in zip(states, faults) if count == min(faults)),
                   key=lambda state: self._distance(self._restart(state)))

    def differences(self):
        run, ending = self.run, self.run.case.ending
        if ending == IN_CALL and "SIGKILL" in run.bucket.trace:
            left = self._state_at_kill()
            found = set() if run.predecessor.status in (0, -9) else {Difference("predecessor", "status")}
        else:
            result, left = self.reference.run(self.program, self.initial, PREDECESSOR,
                                              "success" if ending == IN_CALL else ending)
            assert (result.status == 0) == (ending in ("success", IN_CALL)), f"{run.case} on ext4: {result}"
            found = self._results("predecessor", run.predecessor, result)
        found |= self._restart(left)
        for view in run.final_views:
            found |= self._view("nodes", view, run.bucket.states[-1])
        if self.program.checkpoint:
            found.update(self._checkpoints(left))
        return found
