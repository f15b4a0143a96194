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

# The functions declare their variables with +x, so that the command inherits the user's variables of the same names.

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
# $1 is the result of signalled_processes.
supervise() {
    local +x signalled=$1 interrupted='' signal='' pid='' status='' signals=(HUP INT QUIT TERM USR1 USR2 ALRM URG XCPU)
    shift
    if [ "$signalled" = all ]; then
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
    local +x port=$1 cluster=$2 signalled=$3 directory=${LOCAL_DISK:-/tmp}/zcache-job-$SLURM_JOB_ID arguments=()
    shift 3
    # A requeued job keeps its ID, and takes over the directory with its predecessor's unsent files.
    [ -d "$directory" ] || mkdir -m 700 "$directory" || return
    if [ -L "$directory" ] || [ ! -O "$directory" ]; then
        echo "zcache.sbatch: $directory is a link or belongs to another user: set another LOCAL_DISK" >&2
        return 1
    fi
    export DATA=$directory/data
    (umask 077 && echo "$ZCACHE_JOB_KEY" >"$directory/key")
    unset ZCACHE_JOB_KEY
    while [ "$1" != -- ]; do
        arguments+=("$1")
        shift
    done

    # The command may be a builtin of bash, or a script without "#!".
    supervise "$signalled" --cache-dir "$directory/cache" --log-directory "$directory" --cluster-key "$directory/key" \
        --bind "[::]:$port" "$cluster" --drain-time 0 "${arguments[@]}" "$DATA" \
        -- bash -c '"$@"' bash "${@:2}"
    local status=$?

    cat "$directory"/*.log >&2 2>/dev/null
    rm -f "$directory"/*.log "$directory/key" "$directory"/cache/*.node
    rmdir "$DATA" "$directory/cache" "$directory" 2>/dev/null # unsent files stay
    return "$status"
}

# If the job has asked for GPUs per task, prints the option with which one task per node gets those of all its tasks.
# A step that requests no GPUs would inherit the number for one task.
gpu_option() {
    local requests=$SLURM_TRES_PER_TASK request per_node='' details
    # Older releases have a variable of their own.
    [ -z "$SLURM_GPUS_PER_TASK" ] || requests=gres/gpu:${SLURM_GPUS_PER_TASK//,/,gres/gpu:}
    for request in ${requests//,/ }; do
        [[ $request =~ [:=][0-9]+$ ]] || request+=:1
        if [[ $request =~ ^gres[/:]gpu(:([^:=]+))?[:=]([0-9]+)$ ]] && ((BASH_REMATCH[3] > 0)); then
            per_node+=,${BASH_REMATCH[2]:+${BASH_REMATCH[2]}:}$((BASH_REMATCH[3] * ${SLURM_TASKS_PER_NODE%%[!0-9]*}))
        fi
    done
    [ "$per_node" ] || return 0
    if [[ $SLURM_TASKS_PER_NODE != *,* ]]; then
        echo "--gpus-per-node=${per_node#,}"
        return
    fi
    # The nodes differ, so the step must ask for all GPUs of the job, which scontrol lists as gpu:a100:3,gpu:h100:4.
    details=$(scontrol --details show job "$SLURM_JOB_ID") || return
    sed -n 's/^ *JOB_GRES=//p' <<<"$details" | head -n 1 | tr , '\n' |
        awk -F : '$1 == "gpu" { count += $NF } END { print "--gpus=" count }'
}

run_step() {
    # Each job has its own key and its own two ports, so jobs can share a node.
    local +x port=$((20000 + SLURM_JOB_ID % 5000 * 2)) cluster='' signalled='' interrupted='' signal=''
    ZCACHE_JOB_KEY=$(head -c 32 /dev/urandom | base64)
    export ZCACHE_JOB_KEY
    cluster=--join=$(scontrol show hostnames | head -n 3 | sed "s/$/:$port/" | paste -sd ,)
    if [[ $SLURM_JOB_NUM_NODES = 1 && $* != *--join* ]]; then
        cluster=--advertise=127.0.0.1 # There is no other node to miss.
    fi
    signalled=$(signalled_processes) || return

    # The job ends with this shell, which must therefore outlast the command's last save. srun kills its tasks if it
    # gets SIGTERM, so it leaves this process group unless it has a terminal, and scancel passes signals on instead.
    local +x forwarded=(TERM USR1 USR2 ALRM URG XCPU) detach=''
    if [ "${ENVIRONMENT-}" = BATCH ]; then
        forwarded+=(HUP INT QUIT) detach=setsid
    fi
    # The last task of an array has the array's ID, which scancel would take for all tasks.
    local +x job=${SLURM_ARRAY_TASK_ID:+${SLURM_ARRAY_JOB_ID}_$SLURM_ARRAY_TASK_ID}
    trap 'interrupted=yes' HUP INT QUIT
    for signal in "${forwarded[@]}"; do
        # Slurm itself signals a job that it requeues, and scancel would retry on that job until SIGKILL.
        # shellcheck disable=SC2064
        trap "interrupted=yes; scancel --signal=$signal --state=RUNNING ${job:-$SLURM_JOB_ID} 2>/dev/null" "$signal"
    done
    # The command stands for all tasks of its node, so srun must not see the share of one. For the same reason, srun
    # gets no --cpus-per-task, which implies --exact.
    local +x for_srun=() for_command=() share='' gpus=''
    if [[ ! ${SLURM_TASKS_PER_NODE:-1} =~ ^1(\(x[0-9]+\))?$ ]]; then
        for share in SLURM_{CPUS,GPUS,TRES}_PER_TASK SRUN_CPUS_PER_TASK SLURM_{GPU,TRES}_BIND SLURM_NTASKS_PER_GPU; do
            [ -z "${!share}" ] || for_srun+=(-u "$share") for_command+=("$share=${!share}")
        done
        gpus=$(gpu_option) || return
    fi
    (trap - INT QUIT && exec $detach env "${for_srun[@]}" srun --export=ALL --ntasks="$SLURM_JOB_NUM_NODES" \
        --ntasks-per-node=1 ${gpus:+"$gpus"} env "${for_command[@]}" ${UNSHARE:+unshare -Urm} \
        bash -c "$(declare -f await supervise on_node)"'; on_node "$@"' bash "$port" "$cluster" "$signalled" "$@") <&0 &
    await $!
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
run_step "$@"
