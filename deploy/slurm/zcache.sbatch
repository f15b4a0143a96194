#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
#SBATCH --ntasks-per-node=1

usage() {
    cat <<'EOF'
usage: sbatch --nodes=4 zcache.sbatch [OPTIONS] SOURCE... -- COMMAND...
       sbatch --nodes=4 zcache.sbatch SOURCE COMMAND...

Runs COMMAND under 'zcache run' on each node of the job, with the mount point in $DATA, and joins the nodes
into one cache. OPTIONS and SOURCEs are those of 'zcache mount'.

    LOCAL_DISK=/tmp   a directory on each node's own disk, for the cache and the mount point
    UNSHARE=1         mount in a user namespace, for nodes without fusermount3
EOF
}

# Prints the processes of a step that get Slurm's signals: "task" or "all".
signalled_processes() {
    local settings
    settings=$(scontrol show config) || return
    # scontrol omits SignalChildrenProcesses.
    settings+=$'\n'$(cat "$(dirname "${SLURM_CONF:-/etc/slurm/slurm.conf}")/cgroup.conf" 2>/dev/null)
    if grep -q '^ProctrackType.*cgroup' <<<"$settings" &&
        ! grep -Eiq '^\s*SignalChildrenProcesses\s*=\s*"?(yes|true|1)' <<<"$settings"; then
        echo task
    else
        echo all
    fi
}

# Returns the status of the background process $1. A trap that interrupts the wait sets $interrupted.
await() {
    local status
    interrupted=yes
    while [ "$interrupted" ]; do
        interrupted=
        wait "$1"
        status=$?
    done
    return "$status"
}

# Runs `zcache run`, so that its command gets Slurm's signals without duplicates. This shell stays to clean up.
supervise() {
    local signal pid status signals=(HUP INT QUIT TERM USR1 USR2 ALRM URG XCPU)
    if [ "$JOB_SIGNALLED" = all ]; then
        trap : "${signals[@]}"
        zcache run --no-forward-signals "$@"
        status=$?
    else
        (trap - INT QUIT && exec zcache run "$@") <&0 &
        pid=$!
        for signal in "${signals[@]}"; do
            # shellcheck disable=SC2064
            trap "interrupted=yes; kill -$signal $pid 2>/dev/null" "$signal"
        done
        # A preemption sends SIGTERM twice, and the second one would end the wait for uploads.
        trap 'trap "" TERM; interrupted=yes; kill -TERM "$pid" 2>/dev/null' TERM
        await "$pid"
        status=$?
    fi
    trap "" "${signals[@]}"
    return "$status"
}

on_node() {
    local directory=${LOCAL_DISK:-/tmp}/zcache-job-$SLURM_JOB_ID arguments=() status
    # A requeued job keeps its ID, and takes over the directory with its predecessor's unsent files.
    [ -d "$directory" ] || mkdir -m 700 "$directory" || return
    if [ -L "$directory" ] || [ ! -O "$directory" ]; then
        echo "zcache.sbatch: $directory is a link or belongs to another user: set another LOCAL_DISK" >&2
        return 1
    fi
    export DATA=$directory/data
    (umask 077 && echo "$JOB_KEY" >"$directory/key")
    unset JOB_KEY
    while [ "$1" != -- ]; do
        arguments+=("$1")
        shift
    done

    # The command may be a builtin of bash, or a script without "#!".
    supervise --cache-dir "$directory/cache" --log-directory "$directory" --cluster-key "$directory/key" \
        --bind "[::]:$JOB_PORT" "$JOB_CLUSTER" --drain-time 0 "${arguments[@]}" "$DATA" \
        -- bash -c '"$@"' bash "${@:2}"
    status=$?

    cat "$directory"/*.log >&2 2>/dev/null
    rm -f "$directory"/*.log "$directory/key" "$directory"/cache/*.node
    rmdir "$DATA" "$directory/cache" "$directory" 2>/dev/null # unsent files stay
    return "$status"
}

has_command() {
    while [ $# -gt 0 ] && [ "$1" != -- ]; do shift; done
    [ $# -ge 2 ]
}

case $1 in
-h | --help)
    usage
    exit
    ;;
[!-]* | --config=*) # One source needs no "--", and its command may have its own.
    [[ $2 == -* || $2 == /*=*://* ]] || set -- "$1" -- "${@:2}"
    ;;
esac
if ! has_command "$@"; then
    usage >&2
    exit 2
fi
# Each job has its own key and its own two ports, so jobs can share a node.
JOB_KEY=$(head -c 32 /dev/urandom | base64)
JOB_PORT=$((20000 + SLURM_JOB_ID % 5000 * 2))
JOB_CLUSTER=--join=$(scontrol show hostnames | head -n 3 | sed "s/$/:$JOB_PORT/" | paste -sd ,)
if [[ $SLURM_JOB_NUM_NODES = 1 && $* != *--join* ]]; then
    JOB_CLUSTER=--advertise=127.0.0.1 # There is no other node to miss.
fi
JOB_SIGNALLED=$(signalled_processes) || exit
export JOB_KEY JOB_PORT JOB_CLUSTER JOB_SIGNALLED

# The job ends with this shell, which must therefore outlast the command's last save. srun kills its tasks if it
# gets SIGTERM, so it leaves this process group unless it has a terminal, and scancel passes signals on instead.
forwarded=(TERM USR1 USR2 ALRM URG XCPU) detach=
if [ "${ENVIRONMENT-}" = BATCH ]; then
    forwarded+=(HUP INT QUIT) detach=setsid
fi
# The last task of an array has the array's ID, which scancel would take for all tasks.
job=${SLURM_ARRAY_TASK_ID:+${SLURM_ARRAY_JOB_ID}_$SLURM_ARRAY_TASK_ID}
trap 'interrupted=yes' HUP INT QUIT
for signal in "${forwarded[@]}"; do
    # shellcheck disable=SC2064
    trap "interrupted=yes; scancel --signal=$signal ${job:-$SLURM_JOB_ID} 2>/dev/null" "$signal"
done
(trap - INT QUIT && exec $detach srun --export=ALL --ntasks="$SLURM_JOB_NUM_NODES" --ntasks-per-node=1 \
    --cpus-per-task="${SLURM_CPUS_PER_TASK:-1}" ${UNSHARE:+unshare -Urm} \
    bash -c "$(declare -f await supervise on_node)"'; on_node "$@"' bash "$@") <&0 &
await $!
