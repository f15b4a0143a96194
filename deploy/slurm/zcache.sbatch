#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
#SBATCH --ntasks-per-node=1
#
# sbatch --nodes=4 zcache.sbatch SOURCE COMMAND...
#
# Mounts SOURCE on each node of the job, and joins the nodes into one cache. Runs COMMAND once per node, with the
# mount point in $DATA. Unmounts when COMMAND exits or the job is cancelled.
#
#     LOCAL_DISK=/tmp   a directory on each node's own disk, for the cache and the mount point
#     UNSHARE=1         mount in a user namespace, for nodes without fusermount3

on_node() {
    local source=$1 directory=${LOCAL_DISK:-/tmp}/zcache-job-$SLURM_JOB_ID status=0
    shift
    mkdir -m 700 "$directory" || return
    export DATA=$directory/data
    mkdir "$DATA"
    (umask 077 && echo "$JOB_KEY" >"$directory/key")
    unset JOB_KEY

    trap : TERM INT USR1 USR2 # Slurm signals COMMAND too; this shell stays to clean up
    if zcache mount --cache-dir "$directory/cache" --log-directory "$directory" --cluster-key "$directory/key" \
        --bind "[::]:$JOB_PORT" --join "$JOB_SEEDS" --drain-time 0 "$source" "$DATA"; then
        "$@" || status=$?
        if grep -q " $DATA " /proc/self/mounts; then
            zcache umount --force "$DATA" || status=1
        fi
    else
        status=1
    fi

    cat "$directory"/*.log >&2
    rm -f "$directory"/*.log "$directory/key"
    # Files that could not be uploaded stay in the cache directory.
    rm -f "$directory"/cache/*.node
    rmdir "$DATA" "$directory/cache" "$directory"
    return $status
}

if [ $# -lt 2 ]; then
    echo "usage: sbatch zcache.sbatch SOURCE COMMAND..." >&2
    exit 2
fi
# Each job has its own key and its own two ports, so jobs can share a node.
JOB_KEY=$(head -c 32 /dev/urandom | base64)
JOB_PORT=$((20000 + SLURM_JOB_ID % 5000 * 2))
JOB_SEEDS=$(scontrol show hostnames | head -n 3 | sed "s/$/:$JOB_PORT/" | paste -sd ,)
export JOB_KEY JOB_PORT JOB_SEEDS

srun --export=ALL --ntasks="$SLURM_JOB_NUM_NODES" --ntasks-per-node=1 --cpus-per-task="${SLURM_CPUS_PER_TASK:-1}" \
    ${UNSHARE:+unshare -Urm} bash -c "$(declare -f on_node)"'; on_node "$@"' bash "$@"
