# SPDX-License-Identifier: Apache-2.0
"""The table of accepted differences from ext4. Any other difference fails the test.

A row needs a reason that docs/reference/writing.md states. Where rules conflict, the earlier one wins:

1. Nothing that is stored or confirmed is lost.
2. The application sees what ext4 would show.
3. A killed caller is released quickly.
4. Speed."""

from typing import NamedTuple

from .trees import matches


class Row(NamedTuple):
    """The conditions are space-separated glob patterns. compare.py defines the aspects and kinds."""

    reason: str
    differences: str  # ASPECT:KIND
    files: str = "*"  # PROGRAM:PATH
    endings: str = "*"
    modes: str = "*"
    nodes: str = "*"
    stores: str = "*"
    overlaps: bool = False  # only if the store still obstructed the predecessor when the successor started
    by_luck: bool = False  # timing decides, so the previous release may lack this difference

    def is_same_delay(self, other):
        return self.overlaps and other.overlaps and self.differences == other.differences


WRITE_BACK = "write_back defer_renames"
WITHHELD = "view:previous view:missing"
NOT_UPLOADED = "view:previous view:missing view:empty view:intermediate"

ACCEPTED = [
    Row("Status 143 counts as a death by SIGTERM, because the JVM exits so in the middle of a save (rule 1).",
        WITHHELD, endings="SIGTERM", files="java_log:log java_move:out.part"),
    Row("A writer's death withholds its unfinished save, so that no fragment replaces a stored version (rule 1).",
        WITHHELD, endings="SIGTERM SIGKILL",
        files="""redirect:out redirect_and_mv:out.tmp export_and_rm:out-2 dd:out c_save:out c_save_and_rename:out.tmp
                 java_move:out.part python_pickle_in_place:last.pt python_replace:last.pt.tmp python_*-2/b.bin
                 python_json_state:state.json python_rotate_files:step-2.pt python_link_commit:2.json.tmp"""),
    Row("An exit with a failure status withholds a binary save that is still open (rule 1).",
        WITHHELD, endings="failure", files="c_save:out c_save_and_rename:out.tmp java_move:out.part"),
    Row("After SIGKILL, a log that was never synced does not replace the stored file of that name (rule 1).",
        "view:previous", endings="SIGKILL", files="exec_log:log tee_log:log"),
    Row("Text that arrives in large blocks may be a document, so a signal withholds it like a save (rule 1).",
        "view:previous", endings="SIGTERM SIGKILL", files="c_log:log java_log:log node_log:log sqlite_export:rows.csv"),
    Row("A file that was emptied but not yet written keeps its stored version after a signal (rule 1).",
        "view:previous", endings="SIGTERM SIGKILL", files="time_report:report"),
    Row("A closed file with a temporary name is uploaded at its rename, or after 10 seconds.",
        "view:missing store:late store:extra", files="*.tmp *.part", nodes="other", endings="failure"),
    Row("SQLite's index is uploaded when the kernel releases its mapping, after the exit. SQLite rebuilds it.",
        "view:missing store:late", files="sqlite_wal:db-shm", nodes="other", endings="failure SIG*", by_luck=True),
    Row("With --write-back, a commit waits only if its journal was already uploaded, so any release may be lucky.",
        "view:previous", files="sqlite_journal:db sqlite_wal:db", endings="success SIGKILL_in_call", modes=WRITE_BACK,
        nodes="other", overlaps=True, by_luck=True),
    Row("A killed caller does not wait for the stalled uploads that precede its call, so other nodes lack them.",
        NOT_UPLOADED, endings="SIGKILL_in_call", modes=WRITE_BACK, nodes="other", overlaps=True),
    Row("With --write-back, other nodes see a save only after its upload.",
        NOT_UPLOADED, modes=WRITE_BACK, nodes="other", overlaps=True),
    Row("A dying process does not wait for a stalled store. Other nodes see its unconfirmed save after the upload.",
        NOT_UPLOADED, endings="failure SIG*", nodes="other", overlaps=True),
    Row("Such an upload, or a dead job's last call, completes later if the successor has left its names alone.",
        "store:late", nodes="other", overlaps=True),
    Row("With --write-back, a marker follows its shards only if a rename or a link creates it.",
        "checkpoint:early_marker", files="python_latest_file:", modes=WRITE_BACK, stores="slow"),
    Row("Unless the store holds a shard, such a marker races with its shards, so any release may be lucky.",
        "checkpoint:early_marker", files="python_latest_file:", modes=WRITE_BACK, by_luck=True),
    Row("The marker of `touch` races in the same way if the preceding `rm` finds nothing to delete.",
        "checkpoint:early_marker", files="export_and_rm:", endings="failure SIG*", modes=WRITE_BACK, by_luck=True),
]


def acceptance(run, difference):
    """Returns the first row that accepts the difference, or None."""
    case = run.case
    ending = "success" if run.predecessor.status == 0 else case.ending
    for row in ACCEPTED:
        conditions = [(f"{difference.aspect}:{difference.kind}", row.differences), (ending, row.endings),
                      (f"{case.program}:{difference.path}", row.files), (case.mode, row.modes), (case.node, row.nodes),
                      (case.store, row.stores)]
        if all(matches(*condition) for condition in conditions) and (run.overlaps or not row.overlaps):
            return row
    return None
