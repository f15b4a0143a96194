# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash
# The installation of the compiler and of meson, where the system's are too old. Sourced by scripts/setup.
#
# Both go to the download cache, and $toolchain_bin gets their commands. Other programs keep the system's tools.

# shellcheck source=scripts/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/lib.sh"

gcc_release=16 clang_release=22 meson_release=1.13.1

compiler_is_current() {
    ${CC:-cc} -E -x c - >/dev/null 2>&1 <<END
#if __GNUC__ < $gcc_release && __clang_major__ < $clang_release
#error
#endif
END
}

# Sets $conda to the program that has to install the compiler, or leaves it empty if the compiler is current.
find_compiler() {
    conda=''
    ! compiler_is_current || return 0
    [ -z "${CC:-}" ] || die "CC names $CC, but zcache needs GCC $gcc_release or clang $clang_release: change or unset CC"
    conda=$(command -v micromamba || command -v conda) ||
        die "zcache needs GCC $gcc_release. Put it in PATH as cc, or put micromamba or conda in PATH, and this script" \
            "takes it from conda-forge: see docs/guide/installing.md"
}

install_compiler() {
    local prefix=$cache/gcc-$gcc_release machine platform compiler multiarch
    [ -n "$conda" ] || return 0
    machine=$(uname -m)
    platform=linux-${machine/x86_64/64}
    say "installing GCC $gcc_release from conda-forge"
    rm -rf "$prefix"
    "$conda" create --quiet --yes --prefix "$prefix" --override-channels --channel conda-forge \
        "gcc_impl_$platform=$gcc_release" >&2 ||
        die "${conda##*/} could not install GCC $gcc_release: put that compiler in PATH as cc"
    # This compiler must use the system's headers and libraries in place of conda-forge's. builtin.specs leaves out the
    # RPATH to the compiler's directory. Its linker does not read ld.so.conf to find the libraries of libraries.
    compiler=$prefix/bin/$machine-conda-linux-gnu-gcc multiarch=$machine-linux-gnu
    printf '*link:\n+ -rpath-link %s\n' "/usr/lib/$multiarch:/lib/$multiarch:/usr/local/lib" >"$prefix/system.specs"
    mkdir -p "$toolchain_bin"
    install /dev/stdin "$toolchain_bin/gcc" <<END
#!/bin/bash
exec ${compiler@Q} --sysroot=/ -specs=builtin.specs -specs=${prefix@Q}/system.specs \\
    -idirafter /usr/include/$multiarch -B/usr/lib/$multiarch "\$@"
END
    ln -sf gcc "$toolchain_bin/cc"
    hash -r
}

install_meson() {
    local found
    found=$(meson --version 2>/dev/null) && sort --check=quiet --version-sort <<<"$meson_release"$'\n'"$found" && return
    say "installing meson $meson_release"
    /usr/bin/python3 -m venv --clear "$cache/meson"
    "$cache/meson/bin/pip" install --quiet --disable-pip-version-check "meson==$meson_release"
    mkdir -p "$toolchain_bin"
    ln -sf ../../meson/bin/meson "$toolchain_bin/meson"
    hash -r
}
