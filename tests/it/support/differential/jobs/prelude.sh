# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash
# The functions that the scripts of programs.py use.
set -eo pipefail

# The stop point. A signal goes to the whole process group, as from a job scheduler.
stop() {
    case $ENDING in
    failure) exit 1 ;;
    SIGTERM | SIGKILL) kill -s "$ENDING" 0 ;;
    esac
}
export -f stop

# feed INPUT OUTPUT: prints INPUT, with a stop point when its first bytes have arrived in the file OUTPUT.
feed() {
    head -c 3000 "$1"
    until [ "$(stat -c %s "$2")" = 3000 ]; do sleep 0.2; done
    stop
    tail -c +3001 "$1"
}

sqlite_stop() {
    case $ENDING in
    failure) echo ".exit 1" ;;
    SIGTERM | SIGKILL) echo ".system kill -s ${ENDING#SIG} 0" ;;
    esac
}

# transaction JOURNAL_MODE: prints a transaction that spills into the database before its stop point.
transaction() {
    echo "pragma journal_mode = $1; pragma cache_size = 2; pragma integrity_check;
          begin; create table if not exists t(run, data); select distinct run from t;
          insert into t select $N, zeroblob(3000) from generate_series(1, 12);
$(sqlite_stop)
          commit;"
}

run_c() { exec "$HELPERS/stdio_jobs" "$1"; }
run_python() { exec python3 -IS "$JOBS/python_jobs.py" "$1"; }
run_java() { exec java -Xint -XX:+UseSerialGC -XX:-UsePerfData Jobs "$1"; }
