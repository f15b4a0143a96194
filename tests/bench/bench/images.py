# SPDX-License-Identifier: Apache-2.0
"""JPEG files of ImageNet's usual dimensions, and the work that a training job does on each."""

import functools
import io
import os

from PIL import Image, JpegImagePlugin  # noqa: F401 (so that loading the decoder is not timed)


@functools.cache
def _picture() -> bytes:
    out = io.BytesIO()
    Image.merge("RGB", [Image.effect_noise((500, 375), 32) for _ in "RGB"]).save(out, "JPEG", quality=85)
    return out.getvalue()


def jpeg(size: int) -> bytes:
    """Returns an image with random padding, so that no two files are equal."""
    return _picture() + os.urandom(size - len(_picture()))


def decode(path: str | os.PathLike) -> int:
    """Decodes and resizes an image, and returns the size of its file."""
    with open(path, "rb") as file:
        data = file.read()
    Image.open(io.BytesIO(data)).convert("RGB").resize((224, 224), Image.BILINEAR)
    return len(data)
