# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash
# What the scripts share.  Sourced, not run.

set -euo pipefail

root=$(CDPATH='' cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd -P)
cache=${XDG_CACHE_HOME:-$HOME/.cache}/zcache

# Without the preprocessor's output ccache has less to do for files that it does not have yet.
export CCACHE_DEPEND=1
# Another clone of the same sources has the same objects. Their debug information names files by relative paths.
export CCACHE_NOHASHDIR=1

say() {
    if [ -t 2 ]; then printf '\033[1m%s\033[0m\n' "== $*"; else echo "== $*"; fi >&2
}

die() {
    printf '%s: %s\n' "${0##*/}" "$*" >&2
    exit 1
}

# accept_arguments PATTERN ARGUMENT...: answers --help with the script's first comment, and refuses the arguments unless
# they match the extended regular expression. In the pattern, a comma follows each argument, and WORD stands for any
# argument that is not an option.
accept_arguments() {
    local pattern="^(${1//WORD/[^-,][^,]*})\$" argument joined=''
    shift
    for argument in "$@"; do
        joined+=${argument//,/_},
    done
    if [[ ${1:-} == -h || ${1:-} == --help ]]; then
        sed -n '1,2d; 3{/^#$/d}; /^#/!q; s/^# \{0,1\}//p' "$0"
        exit 0
    fi
    [[ ! $joined =~ $pattern ]] || return 0
    [ $# -gt 0 ] || die "an argument is missing; see $0 --help"
    die "missing or unknown argument: $*; see $0 --help"
}

# libfuse releases that we take, newest first: version and SHA-256 of the release file.  The wrap
# files in subprojects/ name the same.
fuse_releases='3.18.3 bcd19582c5e30f7fe45dd86a5540e998590aa01903afc7ebcbeea6c8ac5421ee
3.17.2 3d932431ad94e86179e5265cddde1d67aa3bb2fb09a5bd35c641f86f2b5ed06f'

fuse_has() { # VERSION HASH: is its release file in place, with the right bytes?
    echo "$2  $root/subprojects/packagecache/fuse3_$1.orig.tar.gz" |
        sha256sum --check --status 2>/dev/null
}

system_fuse_is_new() {
    pkg-config --atleast-version=3.17 fuse3 2>/dev/null
}

# Puts a libfuse release file into subprojects/packagecache, where meson looks before it downloads.
# Debian carries upstream's own release file in its pool, so any Debian mirror has it; its address
# comes from the machine's own apt sources.  Elsewhere meson takes it from upstream's release page.
# `fuse_fetch source`: also where the build takes the system's libfuse.
fuse_fetch() {
    local version hash file uri tmp
    [ "${1:-}" != source ] && system_fuse_is_new && return 0
    while read -r version hash; do
        fuse_has "$version" "$hash" && return 0
    done <<<"$fuse_releases"
    mkdir -p "$root/subprojects/packagecache" "$cache"
    while read -r version hash; do
        file=fuse3_$version.orig.tar.gz
        if ! echo "$hash  $cache/$file" | sha256sum --check --status 2>/dev/null; then
            tmp=$cache/.$file.$$
            for uri in $(apt_pools); do
                if /usr/lib/apt/apt-helper download-file "${uri%/}/pool/main/f/fuse3/$file" "$tmp" \
                    "SHA256:$hash" >/dev/null 2>&1; then
                    mv "$tmp" "$cache/$file"
                    break
                fi
                rm -f "$tmp"
            done
        fi
        if [ -e "$cache/$file" ]; then
            cp "$cache/$file" "$root/subprojects/packagecache/$file"
            return 0
        fi
    done <<<"$fuse_releases"
    say "no Debian mirror has a libfuse release; meson will try upstream's own address"
}

apt_pools() { # the base addresses of this machine's Debian archives
    command -v apt-get >/dev/null || return 0
    apt-get indextargets --format '$(REPO_URI)' 'Created-By: Packages' 'Origin: Debian' 2>/dev/null |
        sort -u
}

# The meson option for what is there.
fuse_option() {
    local newest oldest
    newest=$(head -n 1 <<<"$fuse_releases")
    oldest=$(tail -n 1 <<<"$fuse_releases")
    # shellcheck disable=SC2086
    if ! system_fuse_is_new && ! fuse_has $newest && fuse_has $oldest; then
        echo "-Dfuse=${oldest%% *}"
    else
        echo "-Dfuse=auto"
    fi
}

# meson unpacks and patches a subproject once; when its wrap file changed since, it is unpacked anew.
fuse_refresh() {
    local wrap dir mark
    for wrap in "$root"/subprojects/*.wrap; do
        dir=$root/subprojects/$(sed -n 's/^directory = //p' "$wrap")
        mark=$dir/.meson-subproject-wrap-hash.txt
        [ -d "$dir" ] || continue
        [ "$(cat "$mark" 2>/dev/null)" = "$(sha256sum "$wrap" | cut -d ' ' -f 1)" ] || rm -rf "$dir"
    done
}

# configure DIR MESON-OPTION...: makes or updates a build directory; CC counts only when it is made.
configure() {
    local dir=$1 mode=()
    shift
    fuse_refresh
    [ ! -e "$dir/build.ninja" ] || mode=(--reconfigure)
    # A directory that exists would keep the C standard with which it was made.
    meson setup "${mode[@]}" "$dir" "$root" "$(fuse_option)" -Dc_std=gnu2x "$@"
}

# find_python VERSION: prints the path of that Python. If it is not in PATH, it is installed from conda-forge.
find_python() {
    local prefix=$cache/python-$1
    "python$1" -c 'import os, sys; print(os.path.realpath(sys.executable))' 2>/dev/null && return
    if [ ! -x "$prefix/bin/python$1" ]; then
        command -v micromamba >/dev/null ||
            die "Python $1 is missing: put python$1 in PATH, or micromamba, which can install it"
        say "installing Python $1"
        micromamba create --quiet --yes --prefix "$prefix" --override-channels --channel conda-forge "python=$1" >&2 ||
            die "micromamba could not install Python $1: put python$1 in PATH"
    fi
    echo "$prefix/bin/python$1"
}

# install_python [--for VERSION|debian] NAME PACKAGE==VERSION...: puts packages that Debian does not have into a virtual
# environment, $cache/NAME. By default, its Python is that of .python-version.
install_python() {
    local version folder python=/usr/bin/python3
    version=$(<"$root/.python-version")
    if [ "$1" = --for ]; then
        version=$2
        shift 2
    fi
    folder=$cache/$1
    shift
    [ "$(cat "$folder/installed" 2>/dev/null)" != "$version $*" ] || [ ! -x "$folder/bin/python" ] || return 0
    [ "$version" = debian ] || python=$(find_python "$version") || exit
    say "installing $*"
    "$python" -m venv --clear "$folder"
    # httpcore2 2.19 cannot connect if a timeout, such as HF_HUB_ETAG_TIMEOUT, is longer than 24 days.
    "$folder/bin/pip" install --quiet --disable-pip-version-check --constraint <(echo 'httpcore2<2.19') "$@"
    echo "$version $*" >"$folder/installed"
}
