# SPDX-License-Identifier: Apache-2.0
"""Downloads jars with Maven into the user's cache, once."""

import os
import subprocess
import time
import zlib

from .s3 import CACHE

HERE = os.path.dirname(os.path.abspath(__file__))
REPOSITORY = os.path.join(CACHE, "m2")


def dependency(goal, *options):
    """Runs a goal of Maven's dependency plugin, with up to three attempts."""
    command = ["mvn", "-B", "-q", f"-Dmaven.repo.local={REPOSITORY}", *options,
               f"org.apache.maven.plugins:maven-dependency-plugin:3.11.0:{goal}"]
    for pause in 0, 2, 2:
        time.sleep(pause)
        r = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
        if r.returncode == 0:
            return
    raise RuntimeError(f"{' '.join(command)} failed:\n{r.stdout[-3000:]}{r.stderr[-1000:]}")


def classpath(project, name, *options):
    """Returns the class path of PROJECT-pom.xml with the given Maven options, and caches it under `name`."""
    pom = os.path.join(HERE, f"{project}-pom.xml")
    with open(pom, "rb") as f:
        content = zlib.crc32(f.read())  # key on the contents, because every clone has a new modification time
    kept = os.path.join(CACHE, f"{name}-{content:08x}.classpath")

    def jars():
        with open(kept, encoding="utf-8") as f:
            return f.read().strip()

    if not os.path.exists(kept) or not all(map(os.path.exists, jars().split(":"))):
        os.makedirs(CACHE, exist_ok=True)
        new = f"{kept}.{os.getpid()}"
        dependency("build-classpath", "-f", pom, *options, f"-Dmdep.outputFile={new}")
        os.rename(new, kept)
    return jars()


def jar(group, name, version):
    """Returns the path of one jar, downloaded without its dependencies."""
    path = os.path.join(REPOSITORY, *group.split("."), name, version, f"{name}-{version}.jar")
    if not os.path.exists(path):
        dependency("get", "-Dtransitive=false", f"-Dartifact={group}:{name}:{version}")
    return path
