# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash
# Ends the daemon of /zcache/data again and again while five programs of jobs.py use the mount. Sourced by a test,
# which has the folder $here and these functions:
#
#     zcache ARGUMENT...    runs the command beside the daemon
#     daemon                prints something that differs from one daemon to the next
#     jobs_said SINCE       prints the lines of all jobs since a time, in seconds of the epoch
#     replace, kill_daemon, exhaust_memory, replace_keeper

# Errors of the jobs, and the last round of each.
last_words() {
    jobs_said $(($(date +%s) - 300)) | awk '$2 !~ /^[0-9]+$/ { print; next } { last[$1] = $0 }
        END { for (job in last) print last[job] }'
}

# within SECONDS MESSAGE COMMAND...: repeats the command until it succeeds
within() {
    local end=$((SECONDS + $1)) message=$2
    shift 2
    until "$@"; do
        [ $SECONDS -lt $end ] || die "$message. The jobs said: $(last_words)"
        sleep 0.3
    done
}

all_jobs_spoke() { # SINCE
    [ "$(jobs_said "$1" | awk '$2 ~ /^[0-9]+$/ && !seen[$1]++ { n++ } END { print n + 0 }')" = 5 ]
}

jobs_go_on() {
    within 100 "not all jobs go on" all_jobs_spoke $(($(date +%s) + 1))
}

is_held() { # by the keeper, while a daemon serves
    [[ $(zcache status --json /zcache/data 2>/dev/null) == *'"keeper": true'* ]]
}

is_not() { # DAEMON
    [ "$(daemon 2>/dev/null)" != "$1" ]
}

# interrupt FAILURES HOW COMMAND...: ends the daemon, and waits until the jobs have the next one. At most so many of
# their calls may fail. The command itself may fail, as it can end with the daemon.
interrupt() {
    local failures=$1 how=$2 since former said
    shift 2
    since=$(date +%s)
    former=$(daemon)
    "$@" >"${here:?}/log" 2>&1 || true
    within 60 "$how: the daemon goes on: $(tail "$here/log")" is_not "$former"
    within 100 "$how: the keeper does not hold the mount" is_held
    jobs_go_on
    said=$(jobs_said "$since")
    awk -v how="$how" '$1 != "failed" && $3 > longest { longest = $3 }
        $1 == "failed" { print; failed++ }
        END { print how ": the longest call took " longest " s, " failed + 0 " failed" }' <<<"$said"
    [ "$(grep -c ^failed <<<"$said")" -le "$failures" ] || die "too many calls have failed"
}

# A kill may cost the writer its checkpoint and its log, and the program that lists its listing. A replacement follows
# each, since the kubelet would wait before it starts the same pod once more.
make_rounds() { # ROUNDS
    local round
    for round in $(seq "$1"); do
        say "round $round of $1"
        interrupt 3 "killed" kill_daemon
        interrupt 0 "replaced" replace
        if [ $((round % 4)) = 0 ]; then
            interrupt 3 "out of memory" exhaust_memory
            interrupt 0 "replaced" replace
        fi
        # A keeper gives a mount up after five kills within ten minutes. The next keeper does not know of them.
        if [ $((round % 2)) = 0 ]; then
            replace_keeper
            within 100 "the next keeper does not hold the mount" is_held
        fi
    done
}
