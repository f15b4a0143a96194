# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash
# The steps of a test run: their logs and reports, the run's deadline, and its summary. scripts/test sources this file.
#
# A step runs in the background and writes to a file. The run can therefore end at its deadline even if a process of
# the step cannot be killed, and no such process keeps the run's own output open.

# shellcheck source=scripts/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/lib.sh"

has_failed=false # fails the run even if the reports of the failure get lost
current_step=''  # the path of the running step's reports, without a suffix
interruption=''  # why the run is cut off
scratch=''       # a temporary directory of the running step

# Sets `logs` to a directory that no other run in this checkout uses.
lock_logs() {
    local number=1
    logs=$root/build-test-logs
    while mkdir -p "$logs" && exec {logs_lock}>>"$logs/lock" && ! flock --nonblock "$logs_lock"; do
        exec {logs_lock}<&-
        logs=$root/build-test-logs/$((++number))
        [ $number -lt 100 ] || die "cannot lock a directory in $root/build-test-logs: its file system needs flock"
    done
    [ $number = 1 ] || say "another run is active in this checkout, so the logs are in $logs"
}

# start_run SECONDS SUMMARY-OPTION...: from here on, every exit of the script prints the summary.
start_run() {
    local signal
    lock_logs
    reports=$logs/reports
    rm -rf "$reports"
    mkdir -p "$reports"
    : >"$logs/times"
    set_deadline "$1"
    summary_options=("${@:2}")
    trap summarize EXIT
    for signal in HUP INT QUIT TERM; do
        # shellcheck disable=SC2064
        trap "cut_off 'cut off by SIG$signal'" $signal
    done
}

set_deadline() { # SECONDS from now
    allowed=${TEST_DEADLINE:-$1}
    deadline=$((SECONDS + allowed))
}

cut_off() { # REASON
    interruption=$1
    exit 1
}

descendants() { # PID
    local file pid
    for file in $(grep -lsx "PPid:[[:space:]]*$1" /proc/[0-9]*/status || true); do
        pid=${file//[^0-9]/}
        echo "$pid"
        descendants "$pid"
    done
}

# meson needs SIGTERM to report its unfinished tests. The guards of the integration tests end their daemons.
end_steps() {
    local job pids=()
    for job in $(jobs -pr); do
        mapfile -t -O ${#pids[@]} pids < <(echo "$job" && descendants "$job")
    done
    [ ${#pids[@]} -gt 0 ] || return 0
    kill -TERM "${pids[@]}"
    for _ in {1..100}; do
        kill -0 "${pids[@]}" || return 0 # succeeds while any of them exists
        sleep 0.1
    done
    kill -KILL "${pids[@]}"
} 2>/dev/null

summarize() {
    local status=$?
    set +e
    trap '' HUP INT QUIT TERM
    end_steps
    [ -z "$scratch" ] || rm -rf "$scratch"
    if [ $status != 0 ]; then
        [ -n "$current_step" ] || begin run scripts/test
        [ -z "${hidden_log:-}" ] || tail -n 60 "$hidden_log"
        finish "${interruption:-scripts/test ended with status $status}"
    fi
    echo
    cat "$logs/times"
    printf 'took %d s\n' $SECONDS
    if ! command -v python3 >/dev/null; then # The setup has failed to install it.
        echo "0 passed, 1 failed"
        exit 1
    fi
    "$root/scripts/test-results" "${summary_options[@]}" "$logs/reports" && ! $has_failed
    exit $?
}

# begin NAME COMMAND...: announces a step, and records the command that repeats it. scripts/test-results counts a step
# as failed unless it also leaves an exit status.
begin() {
    say "$1 (at $SECONDS s)"
    current_step=$reports/$1 began=$SECONDS
    printf '%s\0' "${@:2}" >"$current_step.command"
}

# finish STATUS: records the running step's duration, and its exit status or the reason why it has none.
finish() {
    [ "$1" = 0 ] || has_failed=true
    echo "$1" >"$current_step.status"
    printf '%6d s  %s\n' $((SECONDS - began)) "${current_step##*/}" >>"$logs/times"
    current_step=''
}

# launch LOG COMMAND...: starts a command in the background, and leaves its process ID in $!.
launch() {
    : >"$1"
    (trap - INT QUIT && "${@:2}") >>"$1" 2>&1 {logs_lock}<&- &
}

# await PID FILE: shows the growing file until the launched process ends, and returns its status.
await() {
    local left=$((deadline - SECONDS)) status=0
    timeout --foreground $((left > 0 ? left : 1)) tail --pid="$1" --sleep-interval=0.05 --lines=+1 --follow "$2" &
    wait $! || status=$?
    [ $status = 0 ] || [ $status = 124 ] || cut_off "cut off because the output has failed"
    if [ $status = 124 ] || [ $SECONDS -gt "$deadline" ]; then
        cut_off "cut off at the run's deadline of $allowed s, which TEST_DEADLINE sets"
    fi
    wait "$1"
}

# finish_quietly PID LOG: waits for the process of the running step, and shows the end of its log only if it fails.
finish_quietly() {
    local status=0
    hidden_log=$2
    await "$1" /dev/null || status=$?
    hidden_log=''
    [ $status = 0 ] || { tail -n 60 "$2" && echo "FAILED ${current_step##*/}"; }
    finish $status
    return $status
}

# stream COMMAND...: runs the command of the step that has begun, and shows its output.
stream() {
    local status=0 log=$logs/${current_step##*/}.log
    launch "$log" "$@"
    await $! "$log" || status=$?
    finish $status
    return $status
}
