# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash
# The toolchain and the static libraries of the portable executable. Sourced by scripts/release.
#
# The compiler and the glibc 2.28 to link against come from conda-forge. The libraries are compiled from Debian's
# source packages, security updates included, which apt verifies.
#
# The caller sets $arch (x86_64 or aarch64); $work, a directory that is kept between runs; and $point_release (true or
# false), which allows an older source where the mirror lacks the newest.

: "${arch:?}" "${work:?}" "${point_release:?}"
target=$arch-conda-linux-gnu
prefix=$work/libraries-$arch
sources=$work/sources

# In build order.
source_packages=(openssl curl nettle libtasn1-6 libunistring gnutls28 libmicrohttpd expat jansson lmdb xxhash nghttp2)

# The test suite runs with Debian 12's versions. Debian 13's OpenSSL and curl need less CPU time for a download.
debian_release_of() { # PACKAGE
    case $1 in
    openssl | curl) echo trixie ;;
    *) echo bookworm ;;
    esac
}

case $arch in
x86_64) conda_platform=linux-64 debian_arch=amd64 gcc=16.2 ;;
aarch64) conda_platform=linux-aarch64 debian_arch=arm64 gcc=15.2 ;; # conda-forge has no newer cross compiler
esac
toolchain=$work/toolchain-$arch

install_toolchain() {
    [[ $("$toolchain/bin/$target-gcc" -dumpfullversion 2>/dev/null) != "$gcc".* ]] || return 0
    command -v micromamba >/dev/null ||
        die "micromamba is missing: it installs the compiler. See https://mamba.readthedocs.io for how to get it"
    say "installing the compiler for $arch"
    rm -rf "$toolchain"
    micromamba create --yes --quiet --prefix "$toolchain" --override-channels --channel conda-forge \
        "gcc_impl_$conda_platform=$gcc" "sysroot_$conda_platform=2.28"
}

# debian_apt RELEASE ARGUMENT...: apt-get for that release of Debian and the target architecture. It takes the mirrors
# from this machine's configuration, but has its own state, so the machine's package lists stay as they are.
debian_apt() {
    local release=$1 state=$work/apt-$1-$debian_arch uri label suite kind
    shift
    if [ ! -s "$state/sources.list" ]; then
        mkdir -p "$state"/{lists/partial,archives/partial,empty}
        : >"$state/status"
        # shellcheck disable=SC2016
        apt-get indextargets --format '$(REPO_URI) $(LABEL)' 'Created-By: Packages' 'Origin: Debian' | sort -u |
            while read -r uri label; do
                case $label in
                Debian) suite=$release ;;
                Debian-Security) suite=$release-security ;;
                *) continue ;;
                esac
                for kind in deb deb-src; do
                    echo "$kind [arch=$debian_arch] $uri $suite main"
                done
            done >"$state/sources.list"
        [ -s "$state/sources.list" ] || die "apt knows no Debian mirror: build on Debian, after apt-get update"
    fi
    apt-get -qq -o Dir::Etc::SourceList="$state/sources.list" -o Dir::Etc::SourceParts="$state/empty" \
        -o Dir::State::Lists="$state/lists" -o Dir::State::status="$state/status" -o Dir::Cache="$state" \
        -o APT::Architecture="$debian_arch" -o APT::Architectures="$debian_arch" -o APT::Sandbox::User="$(id -un)" \
        -o Acquire::Languages=none -o Acquire::Retries=3 "$@"
}

# download_source RELEASE PACKAGE[/SUITE]: leaves that source package, and no other version of it, in $sources/PACKAGE.
download_source() {
    local directory=$sources/${2%/*} description
    description=$(debian_apt "$1" source --only-source --print-uris "$2" | awk '$2 ~ /\.dsc$/ { print $2 }')
    [ ! -f "$directory/$description" ] || return 0
    rm -rf "$work/download"
    mkdir -p "$work/download" "$sources"
    (cd "$work/download" && debian_apt "$1" source --only-source --download-only "$2" >/dev/null) || return 1
    rm -rf "$directory"
    mv "$work/download" "$directory"
}

fetch_source() { # PACKAGE
    local release
    release=$(debian_release_of "$1")
    ! download_source "$release" "$1" || return 0
    $point_release || die "the mirror lacks the newest source of $1: use another mirror, or give --point-release"
    say "taking $1 from the last point release, without later security updates"
    download_source "$release" "$1/$release" || die "the mirror has no source of $1"
}

# Only headers: those of a newer kernel than glibc 2.28 knew, and those of Kerberos, which is loaded at run time.
install_headers() {
    local packages=$prefix/packages package
    mkdir -p "$packages" "$prefix/include" "$prefix/lib/pkgconfig"
    (cd "$packages" && debian_apt bookworm download linux-libc-dev krb5-multidev comerr-dev)
    for package in "$packages"/*.deb; do
        dpkg-deb -x "$package" "$packages"
    done
    cp -rL "$packages"/usr/include/{linux,asm-generic,et,mit-krb5/*,"$arch-linux-gnu"/asm} "$prefix/include"
    rm -r "$packages"
    describe krb5-gssapi 1.20 ""
}

configure_static() {
    ./configure --build="$(uname -m)-linux-gnu" --host="$target" --prefix="$prefix" --libdir="$prefix/lib" \
        --disable-shared --enable-static --disable-dependency-tracking "$@"
}

# CMake 4 refuses projects that ask for the policies of a release before 3.5, as jansson does.
cmake_install() { # SOURCE-DIRECTORY CMAKE-OPTION...
    cmake -G Ninja -B build-static -S "$@" -DCMAKE_SYSTEM_NAME=Linux -DCMAKE_SYSTEM_PROCESSOR="$arch" \
        -DCMAKE_INSTALL_PREFIX="$prefix" -DCMAKE_INSTALL_LIBDIR=lib -DCMAKE_PREFIX_PATH="$prefix" \
        -DBUILD_SHARED_LIBS=OFF -DBUILD_TESTING=OFF -DCMAKE_POLICY_VERSION_MINIMUM=3.5
    ninja -C build-static install
}

# describe NAME VERSION LINKER-FLAGS: writes the pkg-config file of a library that has none, or an unusable one.
describe() {
    printf 'Name: %s\nDescription: %s\nVersion: %s\nCflags: -I%s\nLibs: -L%s %s\n' \
        "$1" "$1" "$2" "$prefix/include" "$prefix/lib" "$3" >"$prefix/lib/pkgconfig/$1.pc"
}

# The machine's openssl.cnf is not read: it belongs to another OpenSSL, and may name modules that this one cannot load.
# Users therefore cannot lower the security level, and level 2 would refuse private authorities with keys of 1024 bits.
build_openssl() {
    ./Configure "linux-$arch" --prefix="$prefix" --libdir=lib --openssldir=/etc/ssl enable-ec_nistp_64_gcc_128 \
        no-shared no-module no-dso no-engine no-autoload-config no-tests no-apps no-docs no-comp no-ssl3 no-quic \
        -DOPENSSL_TLS_SECURITY_LEVEL=1
    make build_libs
    make install_dev
}

# Without a built-in path of the CA bundle: zcache looks for the bundle at run time. The unused headers API would copy
# every header of a response, and the unity build lets the compiler inline across curl's files.
build_curl() {
    cmake_install . -DHTTP_ONLY=ON -DBUILD_CURL_EXE=OFF -DCURL_USE_OPENSSL=ON -DOPENSSL_USE_STATIC_LIBS=ON \
        -DOPENSSL_ROOT_DIR="$prefix" -DCURL_DISABLE_OPENSSL_AUTO_LOAD_CONFIG=ON -DCURL_CA_BUNDLE=none \
        -DCURL_CA_PATH=none -DCURL_ZLIB=OFF -DCURL_USE_LIBPSL=OFF -DCURL_USE_LIBSSH2=OFF -DUSE_LIBIDN2=OFF \
        -DCURL_BROTLI=OFF -DCURL_ZSTD=OFF -DUSE_NGHTTP2=OFF -DENABLE_THREADED_RESOLVER=ON -DENABLE_CURL_MANUAL=OFF \
        -DBUILD_{LIBCURL_DOCS,MISC_DOCS,EXAMPLES}=OFF -DCURL_DISABLE_{HEADERS_API,COOKIES,HSTS,ALTSVC}=ON \
        -DCMAKE_UNITY_BUILD=ON
    describe libcurl "$version" "-lcurl -lssl -lcrypto -pthread"
}

# "fat" selects AES and SHA instructions at run time. mini-gmp suffices for the handshakes between nodes.
build_nettle() {
    configure_static --enable-fat --enable-mini-gmp --disable-documentation --disable-openssl
    make install-static install-headers install-pkgconfig
}

build_libtasn1-6() {
    configure_static --disable-doc
    make -C lib install
}

build_libunistring() {
    configure_static
    make -C lib install
}

# Without PKCS #11, which would need p11-kit, and without the machine's priority file, which is another GnuTLS's.
build_gnutls28() {
    AUTOPOINT=true GTKDOCIZE=true autoreconf --install # Debian's patches add source files
    configure_static --with-nettle-mini --with-system-priority-file= --without-p11-kit \
        --without-idn --without-tpm --without-tpm2 --without-zlib --without-brotli --without-zstd --disable-doc \
        --disable-tools --disable-tests --disable-cxx --disable-nls --disable-guile --disable-libdane \
        --disable-maintainer-mode
    make -C gl
    make -C lib install
    describe gnutls "$version" "-lgnutls -lhogweed -lnettle -ltasn1 -lunistring -pthread"
}

build_libmicrohttpd() {
    configure_static --enable-https --with-gnutls --disable-doc \
        --disable-examples --disable-curl --disable-bauth --disable-dauth --disable-postprocessor
    make -C src/include install
    make -C src/microhttpd install
    make install-pkgconfigDATA
}

build_expat() {
    (cd expat && ./buildconf.sh && configure_static --without-{docbook,xmlwf,examples,tests} && make -C lib install)
    describe expat "$version" -lexpat
}

build_jansson() {
    cmake_install . -DJANSSON_{BUILD_DOCS,EXAMPLES}=OFF -DJANSSON_WITHOUT_TESTS=ON
}

build_lmdb() {
    make -C libraries/liblmdb CC="$CC" AR="$AR" OPT="$CFLAGS" liblmdb.a
    cp libraries/liblmdb/liblmdb.a "$prefix/lib"
    cp libraries/liblmdb/lmdb.h "$prefix/include"
    describe lmdb "$version" -llmdb
}

# On x86 the dispatcher selects SSE2, AVX2 or AVX-512 at run time. xxHash's own static library leaves it out.
build_xxhash() {
    local units=(xxhash) unit
    [ "$arch" != x86_64 ] || units+=(xxh_x86dispatch)
    for unit in "${units[@]}"; do
        # shellcheck disable=SC2086
        "$CC" $CFLAGS -O3 -c "$unit.c"
        cp "$unit.h" "$prefix/include"
    done
    "$AR" rcs "$prefix/lib/libxxhash.a" "${units[@]/%/.o}"
    describe libxxhash "$version" -lxxhash
}

# For the CSI driver. curl is built without it, because zcache speaks HTTP/1.1 to stores.
build_nghttp2() {
    autoreconf --install
    configure_static --enable-lib-only
    make -C lib install
}

# Runs in a subshell of its own, so that its variables stay there and errexit applies.
build_library() { # PACKAGE
    local tree=$work/tree-$arch version
    rm -rf "$tree"
    dpkg-source --extract --no-copy "$sources/$1"/*.dsc "$tree"
    cd "$tree" || exit
    version=$(dpkg-parsechangelog --show-field Version)
    version=${version%-*}
    export PATH=$toolchain/bin:$PATH MAKEFLAGS=-j$(($(nproc) + 1))
    export CC=$target-gcc AR=$target-ar RANLIB=$target-ranlib PKG_CONFIG_LIBDIR=$prefix/lib/pkgconfig PKG_CONFIG_PATH=
    export CFLAGS="-O2 -fPIC -fstack-protector-strong -D_FORTIFY_SOURCE=2 -ffunction-sections -fdata-sections"
    export CPPFLAGS=-I$prefix/include LDFLAGS=-L$prefix/lib
    CFLAGS+=" -ffile-prefix-map=$tree=. -std=gnu17" # Debian 12's sources predate C23
    "build_$1"
    install -D -m 644 debian/copyright "$prefix/licenses/$1.copyright"
    rm -rf "$tree"
}

# Brings $prefix up to date. A new version of any package, or a change to this file, builds all of them again.
build_libraries() {
    local package recipe
    install_toolchain
    debian_apt bookworm update
    debian_apt trixie update
    for package in "${source_packages[@]}"; do
        fetch_source "$package"
    done
    recipe=$(cat "${BASH_SOURCE[0]}" "$sources"/*/*.dsc | sha256sum)
    if [ "$(cat "$prefix/recipe" 2>/dev/null)" != "$recipe" ]; then
        rm -rf "$prefix"
        install_headers
        echo "$recipe" >"$prefix/recipe"
    fi
    for package in "${source_packages[@]}"; do
        [ ! -e "$prefix/licenses/$package.copyright" ] || continue
        say "building $package for $arch"
        logged "$work/$package-$arch.log" build_library "$package"
    done
}

# logged LOG COMMAND...: runs the command with its output in the log, and shows the end of the log if it fails.
logged() {
    local log=$1
    shift
    "$@" >"$log" 2>&1 &
    wait $! || {
        tail -n 40 "$log" >&2
        die "$* failed; its output is in $log"
    }
}
