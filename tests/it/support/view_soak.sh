#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# view_soak.sh whole|source SEED STEPS
#
# Checks a kernel view of the whole mount or of one source, in the working directory, with zcache and at least
# busybox. A cached epoch through an early bind mount must bypass the daemon. Then readers verify bytes and listings
# while random steps fill the cache, evict, free and upgrade.
set -euo pipefail
RANDOM=$2
export LC_ALL=C
top=$PWD

fail() {
    echo "$*" | tee -a "$top/failed"
    cat "$top"/zcache-*.log
    exit 1
}

# Runs a zcache command. An emulated daemon may exceed the time for which a command waits for its answer.
ask() {
    for _ in {1..20}; do
        zcache "$@" &>output && return
        grep -q 'does not answer' output || break
    done
    return 1
}

counter() { # SECTION NAME
    ask status --json mount
    sed -n "/^  \"$1\"/,/^  }/s/^    \"$2\": \([0-9]*\).*/\1/p" output
}

# The names in the order of readdir, with the attributes that the view preserves.
listing() {
    find . -type d -exec stat -c '%n %a %u' {} + && find . -type f -exec stat -c '%n %a %u %s %Y' {} +
}

await_view() {
    local before
    for _ in {1..60}; do
        before=$(counter fuse opens)
        [ -n "$before" ] || fail "$(cat output)"
        (cd volume && md5sum -c "$top/sums0" >/dev/null) || fail "wrong bytes in an epoch"
        [ "$(counter fuse opens)" != "$before" ] || return 0
        sleep 1
    done
    fail "the daemon keeps serving cached files: $(grep kernel_view output)"
}

reader() {
    RANDOM=$1
    cd volume
    until [ -e "$top/done" ]; do
        exec 3<"d$((RANDOM % 3))/f$((RANDOM % 16))" # keeps its lookups in use
        md5sum -c "$top/sums$((RANDOM % 3))" >/dev/null || fail "wrong bytes"
        listing | cmp - "$top/expected" || fail "the listing has changed"
    done
}

# Tools that compare inodes. cp and tar may refuse a file that enters or leaves the view at that moment, but they must
# say so, and every file that they copy must be right.
copier() {
    until [ -e "done" ]; do
        rm -rf copy && mkdir -p copy/tar
        cp -a volume/d[0-2] copy 2>complaints || true
        { tar -C volume -cf - d0 d1 d2 2>>complaints || true; } | tar -C copy/tar -xf -
        du -s volume >/dev/null || fail "du has failed"
        ! grep -v 'replaced while being copied\|/f[0-9]*: file changed as we read it' complaints || fail "a copy failed"
        sed -n "s|.*'volume/\(.*\)', as it was replaced.*|\1|p" complaints | xargs -r -I@ cp source/set/@ copy/@
        copies=(copy copy/tar)
        if command -v rsync >/dev/null; then
            rsync -aH volume/d[0-2] copy/rsync || fail "rsync has failed"
            copies+=(copy/rsync)
        fi
        for to in "${copies[@]}"; do
            cat sums[0-2] | (cd "$to" && md5sum -c >/dev/null) || fail "wrong bytes in $to"
        done
    done
}

# 6 MiB in six directories, for a cache of 4 MiB.
mkdir -p mount volume source/set/d{0..5}
for d in {0..5}; do
    for f in {0..15}; do printf "$d $f %65000s" "$RANDOM" >"source/set/d$d/f$f"; done
    : >"source/set/d$d/empty"
    (cd source/set && md5sum "d$d"/*) >"sums$d"
done
at=$([ "$1" = whole ] || echo /data)
printf '[%s]\nsource = file://%s\nfrozen = yes\n' "${at:-/}" "$top/source" >zcache.conf
zcache mount --config zcache.conf --cache-dir "$top/cache" --cache-size 4MiB --chunk-size 64KiB --passthrough off \
    --kernel-view auto --log-directory "$top" mount
trap 'touch "$top/done"; wait; umount "$top/volume"; ask umount mount' EXIT
data=$top/mount$at/set
mount --bind "$data" volume
(cd volume && listing) >expected
await_view
[ "$3" != 0 ] || { echo passed && exit; }

copier &
readers=($!)
for _ in 1 2; do
    seed=$RANDOM
    reader "$seed" &
    readers+=($!)
done
renice -n 5 -p "${readers[@]}" >/dev/null # a guest has one processor
for ((step = 1; step <= $3; step++)); do
    d=$((RANDOM % 6))
    case $((step % 8 ? RANDOM % 4 : 4)) in
    0 | 1) ask warm "$data/d$d" || grep -q 'evicted\|space\|fit' output || fail "$(cat output)" ;;
    2) ask free "$data/d$d" || grep -q open output || fail "$(cat output)" ;;
    3) (cd volume && cat "$top"/sums[3-5] | md5sum -c >/dev/null) || fail "wrong bytes in a scan" ;;
    4) ask upgrade --timeout 120s mount || fail "$(cat output)" ;;
    esac
done
touch "done"
for pid in "${readers[@]}"; do wait "$pid"; done

ask free mount
ask warm "$data/d0"
await_view
[ -z "$(find cache/*/zcache-view -type f -size +0 -links 1)" ] || fail "links keep evicted files"
echo passed
