# SPDX-License-Identifier: Apache-2.0
"""A real `rclone serve s3` on loopback. Each subdirectory of `data` is a bucket."""

import os

from . import s3


class Rclone(s3.Server):
    name = "rclone"

    def command(self, binary):
        command = [binary, "serve", "s3", self.data, "--addr", f"{self.host}:{self.port}", "--config", "",
                   "--cache-dir", os.path.join(self.folder, "cache"), "--auth-key", f"{s3.ACCESS_KEY},{s3.SECRET_KEY}"]
        if self.tls:
            command += ["--cert", self.cert, "--key", self.key]
        return command, {}
