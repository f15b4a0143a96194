# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash
# Shell functions that create Debian root file systems with debootstrap from this machine's mirror, and run commands in
# them. Tests source this file. The pristine root file systems are stored in the download cache.

. "$(dirname "${BASH_SOURCE[0]}")/../scripts/lib.sh"

inside() { # ROOT COMMAND...: runs the command in a chroot with its own /proc, /sys and /run
    # shellcheck disable=SC2016
    unshare --mount --pid --fork sh -ec '
        mount --rbind "$1" "$1" # rpm 4.20 changes the propagation of /, which must be a mount point for that
        mount -t proc proc "$1/proc"
        mount -t sysfs sysfs "$1/sys"
        mount -t tmpfs tmpfs "$1/run"
        exec chroot "$@"' sh "$@"
}

inside_alone() { # ROOT COMMAND...: like inside, but without a network
    # shellcheck disable=SC2016
    unshare --net bash -c "$(declare -f inside)"'; inside "$@"' bash "$@"
}

booted() { # ROOT COMMAND...: boots systemd in ROOT without a network, then runs the command there
    local dir=$1 group init rc=0
    shift
    group=$(findmnt -n -t cgroup2 -o TARGET | head -n 1)/zcache-test-$$
    mkdir "$group"
    # shellcheck disable=SC2016
    sh -c 'echo $$ >"$1/cgroup.procs"
        exec unshare --cgroup --mount --pid --uts --ipc --net --fork --kill-child sh -ec "$2" sh "$3"' sh "$group" '
        mount --bind "$1" "$1"
        mount -t proc proc "$1/proc"
        mount --bind -o ro "$1/proc/sys" "$1/proc/sys" # systemd would apply its sysctls to the whole machine
        mount -t sysfs -o ro sysfs "$1/sys"
        mount -t tmpfs tmpfs "$1/run"
        mount -t cgroup2 cgroup2 "$1/sys/fs/cgroup"
        cd "$1"
        mkdir -p former
        pivot_root . former
        umount -l /former
        rmdir /former
        exec env -i container=test PATH=/usr/sbin:/usr/bin:/sbin:/bin /lib/systemd/systemd' "$dir" </dev/null &
    init=$!
    for _ in $(seq 300); do
        ! nsenter -t "$(pgrep -P $init || echo 0)" -a systemctl is-system-running >/dev/null 2>&1 || break
        sleep 0.2
    done
    nsenter -t "$(pgrep -P $init)" -a "$@" || rc=$?
    kill -9 "$(pgrep -P $init)"
    wait $init || true
    sleep 1
    find "$group" -depth -type d -exec rmdir {} +
    return $rc
}

empty_system() { # SUITE DIR
    local uri
    [ ! -e "$2/etc/debian_version" ] || return 0
    say "$1: making an empty system"
    mkdir -p "${2%/*}"
    for uri in $(apt_pools); do # try each mirror, because some carry only security updates
        rm -rf "$2.part"
        # All releases share the script of sid, but debootstrap does not know the names of later ones.
        if debootstrap --variant=minbase "$1" "$2.part" "$uri" sid >"$2.log" 2>&1; then
            mv "$2.part" "$2"
            return 0
        fi
    done
    tail -n 20 "$2.log"
    die "there is no $1 on this machine's mirrors"
}

new_system() { # SUITE: copies the pristine system, gives it this machine's mirrors and micromamba, and prints its path
    local empty=$cache/distros/$1 dir conda file
    conda=$(command -v micromamba) || die "a new system gets its compiler through micromamba: put that in PATH"
    empty_system "$1" "$empty" >&2
    dir=$(mktemp -d "$cache/distros/try.XXXXXX")
    cp -a --reflink=auto "$empty/." "$dir"
    [ -e "$dir/dev/fuse" ] || mknod -m 666 "$dir/dev/fuse" c 10 229
    cp /etc/resolv.conf "$dir/etc/resolv.conf"
    apt-config dump | grep -E '^Acquire::(Check|http|https|Retries)' >"$dir/etc/apt/apt.conf.d/90machine" || true
    for file in /etc/pip.conf /usr/local/share/ca-certificates; do
        [ ! -e $file ] || cp -rT $file "$dir$file"
    done
    cp "$conda" "$dir/usr/local/bin/micromamba"
    echo "$dir"
}

# A command prefix that runs a bash script in a clean environment, like a new login.
# shellcheck disable=SC2034
login=(/usr/bin/env -i HOME=/root PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
    DEBIAN_FRONTEND=noninteractive "http_proxy=${http_proxy:-}" bash -exc)

# ---------------------------------------------------------------- Container images, stored below $here

# Runs podman with its storage below $here. On machines with both cgroup v1 and v2, only runc can start containers.
podman_here() {
    podman --root "${here:?}/images" --runroot "$here/run" --runtime runc "$@"
}

limits=(--ulimit nofile=1024:1024 --ulimit nproc=4096:4096) # podman's defaults may exceed this machine's limits

new_image() { # SUITE NAME: builds the latest commit's image on a minimal Debian, as docs/guide/containers.md says
    local dir
    command -v podman runc >/dev/null || apt-get install -qq -y --no-install-recommends podman runc >/dev/null
    say "$1: image"
    dir=$(new_system "$1")
    mv "$dir/usr/local/bin/micromamba" "$dir/bin" # as in micromamba's own image
    tar -C "$dir" --one-file-system -c . | podman_here import --quiet - "$2-base" >/dev/null
    rm -rf --one-file-system "$dir"
    git clone --quiet --no-local "$root" "$here/clone"
    podman_here build --network host "${limits[@]}" --build-arg "BASE=localhost/$2-base" -t "$2" \
        --build-arg "MICROMAMBA=localhost/$2-base" \
        -f "$here/clone/deploy/container/Containerfile" "$here/clone" >"$here/log" 2>&1 || {
        tail -n 40 "$here/log"
        die "the image cannot be built"
    }
}
