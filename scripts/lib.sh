# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash
# What the scripts share.  Sourced, not run.

set -euo pipefail

root=$(CDPATH='' cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd -P)
cache=${XDG_CACHE_HOME:-$HOME/.cache}/zcache
# The compiler and meson that scripts/setup has installed, if the system's are too old.
toolchain_bin=$cache/toolchain/bin
[[ $PATH == "$toolchain_bin":* ]] || PATH=$toolchain_bin:$PATH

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

system_fuse_is_new() {
    pkg-config --atleast-version=3.17 fuse3 2>/dev/null
}

# Puts the libfuse release file into subprojects/packagecache, where meson looks before it downloads.
# Debian carries upstream's own release file in its pool, so any Debian mirror has it; its address
# comes from the machine's own apt sources.  Elsewhere meson takes it from upstream's release page.
# `fuse_fetch source`: also where the build takes the system's libfuse.
fuse_fetch() {
    local wrap=$root/subprojects/fuse3.wrap packages=$root/subprojects/packagecache hash file uri
    [ "${1:-}" != source ] && system_fuse_is_new && return 0
    file=$(sed -n 's/^source_filename = //p' "$wrap")
    hash=$(sed -n 's/^source_hash = //p' "$wrap")
    has_file() { echo "$hash  $1/$file" | sha256sum --check --status 2>/dev/null; }
    ! has_file "$packages" || return 0
    mkdir -p "$packages" "$cache"
    for uri in $(has_file "$cache" || apt_pools); do
        if /usr/lib/apt/apt-helper download-file "${uri%/}/pool/main/f/fuse3/$file" "$cache/.$file.$$" \
            "SHA256:$hash" >/dev/null 2>&1; then
            mv "$cache/.$file.$$" "$cache/$file"
            break
        fi
        rm -f "$cache/.$file.$$"
    done
    if has_file "$cache"; then
        cp "$cache/$file" "$packages"
    else
        say "no Debian mirror has $file; meson will try upstream's own address"
    fi
}

apt_pools() { # the base addresses of this machine's Debian archives
    command -v apt-get >/dev/null || return 0
    apt-get indextargets --format '$(REPO_URI)' 'Created-By: Packages' 'Origin: Debian' 2>/dev/null |
        sort -u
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

# configure DIR MESON-OPTION...: makes or updates a build directory.
configure() {
    local dir=$1 mode=() toolchain
    shift
    toolchain=$(meson --version && ${CC:-cc} --version | sed -n 1p) || die "a build tool is missing: run scripts/setup"
    fuse_refresh
    if [ -e "$dir/build.ninja" ]; then
        # A directory would keep the compiler and the C standard with which it was made.
        mode=(--wipe)
        [ "$(cat "$dir/toolchain" 2>/dev/null)" != "$toolchain" ] || mode=(--reconfigure)
    fi
    meson setup "${mode[@]}" "$dir" "$root" -Dc_std=gnu23,none "$@" && echo "$toolchain" >"$dir/toolchain"
}

# conda_forge PREFIX PACKAGE PROGRAM: installs a package from conda-forge, because the program is not in PATH.
conda_forge() {
    local conda
    conda=$(command -v micromamba || command -v conda) ||
        die "$3 is missing: put it in PATH, or micromamba or conda, which can install it"
    say "installing $2 from conda-forge"
    "$conda" create --quiet --yes --prefix "$1" --override-channels --channel conda-forge "$2" >&2 ||
        die "${conda##*/} could not install $2: put $3 in PATH"
}

# find_python VERSION: prints the path of that Python. If it is not in PATH, it is installed from conda-forge.
find_python() {
    local prefix=$cache/python-$1
    "python$1" -c 'import os, sys; print(os.path.realpath(sys.executable))' 2>/dev/null && return
    [ -x "$prefix/bin/python$1" ] || conda_forge "$prefix" "python=$1" "python$1"
    echo "$prefix/bin/python$1"
}

# install_python [--for VERSION] NAME PACKAGE==VERSION...: makes the virtual environment $cache/NAME, unless it has these
# packages already. By default, its Python is that of .python-version.
install_python() {
    local version folder python
    version=$(<"$root/.python-version")
    if [ "$1" = --for ]; then
        version=$2
        shift 2
    fi
    folder=$cache/$1
    shift
    if [[ -x $folder/bin/python && -e $folder/installed ]]; then
        grep -qvxFf "$folder/installed" <(printf '%s\n' "$version" "$@") || return 0
    fi
    python=$(find_python "$version") || exit
    "$python" -m venv --clear "$folder"
    if [ $# -gt 0 ]; then
        say "installing $*"
        # Tests import few of a large package's modules, so bytecode is left to the first import.
        # httpcore2 2.19 cannot connect if a timeout, such as HF_HUB_ETAG_TIMEOUT, is longer than 24 days.
        "$folder/bin/pip" install --quiet --disable-pip-version-check --no-compile \
            --constraint <(echo 'httpcore2<2.19') "$@"
    fi
    printf '%s\n' "$version" "$@" >"$folder/installed"
}
