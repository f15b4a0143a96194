# SPDX-License-Identifier: Apache-2.0
"""An S3 mock that generates the listings of millions of files on demand."""

from servers.oddstore import OddStore

EACH = 1000


class Names(OddStore):
    """A store with the empty files 00000/000.jpg to 09999/999.jpg."""

    def __init__(self, folders: int) -> None:
        super().__init__()
        self.folders = folders

    @staticmethod
    def key(n: int) -> str:
        return f"{n // EACH:05}/{n % EACH:03}.jpg"

    def listing(self, query: dict) -> bytes:
        prefix, most = query.get("prefix", ""), int(query.get("max-keys") or 1000)
        after = query.get("continuation-token") or query.get("start-after") or ""
        if query.get("delimiter") and not prefix:
            first = int(after.rstrip("/")) + 1 if after else 0
            end = min(first + most, self.folders)
            names = [f"<CommonPrefixes><Prefix>{n:05}/</Prefix></CommonPrefixes>" for n in range(first, end)]
            token = f"{end - 1:05}/" if end < self.folders else None
        else:
            first, last = 0, self.folders * EACH
            if prefix:
                first = int(prefix[:5]) * EACH
                last = first + EACH
            if after:
                first = max(first, int(after[:5]) * EACH + (int(after[6:9]) + 1 if len(after) > 6 else 0))
            end = min(first + most, last)
            names = [f"<Contents><Key>{self.key(n)}</Key><LastModified>2026-01-01T00:00:00.000Z</LastModified>"
                     f"<ETag>&quot;{n * 0x9E3779B97F4A7C15F39CC0605CEDC835 % (1 << 128):032x}&quot;</ETag>"
                     "<Size>109384</Size></Contents>" for n in range(first, end)]
            token = self.key(end - 1) if end < last else None
        more = f"<NextContinuationToken>{token}</NextContinuationToken>" if token else ""
        return (f"<ListBucketResult><Name>b</Name><Prefix>{prefix}</Prefix>"
                f"<IsTruncated>{str(bool(token)).lower()}</IsTruncated>{more}{''.join(names)}</ListBucketResult>").encode()
