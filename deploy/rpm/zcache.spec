# SPDX-License-Identifier: Apache-2.0
# RPM specification. `scripts/package --rpm` runs rpmbuild on it and defines the commit's version and release.
# Without those it still works for `dnf builddep deploy/rpm/zcache.spec`, which installs the build dependencies.
# scripts/release also defines `prebuilt`, an installed tree with the portable executable, which is packed as it is.
Name: zcache
Version: %{?commit_version}%{!?commit_version:0}
Release: %{?commit_release}%{!?commit_release:0}%{?dist}
Summary: Object stores as a local mount, with a cache on the local disk
%if %{defined prebuilt}
License: Apache-2.0 AND LGPL-2.1-only AND LGPL-3.0-or-later AND MIT AND curl AND BSD-2-Clause AND OLDAP-2.8
AutoReqProv: no
Requires: glibc >= 2.28
Suggests: krb5-libs
%global __os_install_post %{nil}
%global _build_id_links none
%else
License: Apache-2.0 AND LGPL-2.1-only
Source0: %{name}-%{version}.tar.gz

# GCC 16 and meson 1.13 must be in PATH. `scripts/setup --toolchain` installs them if the system's are older.
BuildRequires: gcc, python3, ninja-build, patch, pkgconf-pkg-config
BuildRequires: pkgconfig(libcurl), pkgconfig(openssl), pkgconfig(libxxhash), pkgconfig(lmdb)
BuildRequires: pkgconfig(libmicrohttpd), pkgconfig(gnutls), pkgconfig(expat), pkgconfig(jansson)
BuildRequires: libunistring-devel
BuildRequires: pkgconfig(krb5-gssapi), pkgconfig(libnghttp2)
%endif
Requires: fuse3, ca-certificates
# By default, rpm 4.20 also builds a debuginfo package, for which it needs elfutils.
%global debug_package %{nil}

%description
zcache mounts S3, HDFS, Google Cloud Storage, Azure Blob Storage, the Hugging
Face Hub and slow file systems as a local directory, and caches the data that
applications read on the local disk. The nodes of a cluster can share one
cache. The kernel reads cached files without the daemon.

%if %{defined prebuilt}
%install
cp -a '%{prebuilt}/.' %{buildroot}
%else
%prep
%setup -q

%build
# The build directory must not appear in the package.
export CFLAGS="%{optflags} -O3 -ffile-prefix-map=%{_builddir}=." LDFLAGS="%{?build_ldflags}"
# Always use the libfuse in subprojects, because the system's version lacks its patches.
meson setup package --buildtype=plain --prefix=%{_prefix} --sbindir=%{_sbindir} --libdir=%{_libdir} \
    -Dtests=false -Dfuse=3.18.3
ninja -C package %{?_smp_mflags}

%install
DESTDIR=%{buildroot} meson install -C package --no-rebuild --skip-subprojects
rm -r %{buildroot}%{_datadir}/doc/zcache/LICENSE*
mkdir -p %{buildroot}%{_sysconfdir}/zcache
for helper in umount.zcache umount.fuse.zcache; do
    echo '.so man8/mount.zcache.8' >%{buildroot}%{_mandir}/man8/$helper.8
done
%endif

%post
# The new binary takes over running mounts. For each mount that it cannot take over, it prints the reason.
[ ! -d /run/systemd/system ] || systemctl daemon-reload || :
[ "$1" -lt 2 ] || %{_bindir}/zcache upgrade --timeout 10s || :

%preun
if [ "$1" = 0 ] && [ -x /usr/local/bin/zcache ]; then
    # A binary at this path comes from scripts/install, which has its own systemd units.
    echo "zcache: mounts and services stay, as there is another program for them: /usr/local/bin/zcache" >&2
elif [ "$1" = 0 ]; then
    [ ! -d /run/systemd/system ] || systemctl stop 'zcache@*.service' 'zcache-metrics*.service' zcache-keeper.service || :
    # The command lists the mounts that are in use, and the processes that use them.
    %{_bindir}/zcache umount --all --timeout 60s || echo "zcache: these mounts stay active until you unmount them with umount(8)" >&2
fi
# Python writes this directory when root runs an example.
rm -rf %{_datadir}/doc/zcache/examples/zcache/__pycache__

%postun
if [ "$1" = 0 ]; then
    # Persistent caches and files that have not been uploaded are not removed.
    rmdir --ignore-fail-on-non-empty /run/zcache /var/cache/zcache 2>/dev/null || :
    # The mount(8) helpers belonged to this package. A binary from scripts/install needs them too.
    for helper in mount.zcache umount.zcache umount.fuse.zcache; do
        [ ! -x /usr/local/bin/zcache ] || [ -e %{_sbindir}/$helper ] ||
            ln -sf /usr/local/bin/zcache %{_sbindir}/$helper || :
    done
fi

%files
%if %{defined prebuilt}
%license %{_datadir}/doc/zcache/LICENSE*
%else
%license LICENSE LICENSES/*
%endif
%dir %{_datadir}/doc/zcache
%doc %{_datadir}/doc/zcache/SECURITY.md
%doc %{_datadir}/doc/zcache/docs
%doc %{_datadir}/doc/zcache/examples
%dir %{_sysconfdir}/zcache
%{_bindir}/zcache
%{_sbindir}/*mount.*
%{_includedir}/zcache
%{_mandir}/man*/*zcache*
%{_prefix}/lib/systemd/system/zcache*.service
%{_datadir}/bash-completion/completions/zcache
%{_datadir}/zsh/site-functions/_zcache
%{_datadir}/fish/vendor_completions.d/zcache.fish
