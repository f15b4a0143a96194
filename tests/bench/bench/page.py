# SPDX-License-Identifier: Apache-2.0
"""The generator of docs/reference/benchmarks.md, which fills a Markdown template with saved results.

    {SECTION/LINE}           the line's result
    {SECTION/LINE.zcache}    the absolute value of zcache, for a line that is a ratio
    {SECTION/LINE.baseline}  the absolute value of the baseline
    {SECTION/LINE.range}     the lowest and the highest round, even of a result that repeats
    {SECTION/LINE~OTHER}     the line's result, marked as noise if its rounds overlap those of the other line
    {SECTION}                the section's version, machine, number of rounds and command

A ratio is marked as noise if it has rounds on both sides of 1. A result that does not repeat (see measure.py) is given
as the range of its rounds.

Each second-level heading covers at most one section. Without new results, it keeps its published text.

The README's section on performance has a template of its own, which draws on several sections. Its figures are those
of the page, and a line without new results keeps its published text.

    {SECTION/LINE.verdict~OTHER}  two times, compared in words
    {SECTION/LINE.verdict}        a ratio in words
    {SECTION/LINE.rival}          the name of the rival that the line has measured

A * in the name of a line stands for the rival with the shortest median time, so no template can choose its baseline.
"""

import re
import textwrap
from typing import Any

from .measure import TOLERANCE, Line, show

RESULT = re.compile(r"\{(\w+)/([\w*-]+)(?:\.(zcache|baseline|range|verdict|rival))?(?:~([\w*-]+))?\}")
SECTION = re.compile(r"^\{(\w+)\}$", re.M)
NOISE = "†"
MISSING = "not measured"
WIDTH = 100
MAX_SPREAD = 2  # of the highest round to the lowest, for a ratio that is published as a median
# The other systems that the benchmarks of PyTorch measure, by their word in the names of lines.
RIVALS = {"mountpoint": "mountpoint-s3", "rclone": "rclone", "s3fs": "s3fs", "direct": "S3 Connector for PyTorch"}


def with_unit(value: float, unit: str) -> str:
    number = f"{value:,.0f}" if value == round(value) else show(value)
    return number + (unit if unit in ("", "%") else f" {unit}")


def bounds(line: dict[str, Any]) -> tuple[float, float]:
    """The range to publish: the median alone if the result repeats, and otherwise its lowest and highest round."""
    # The two halves of widely scattered rounds can agree by chance.
    is_scattered = line["kind"] == "ratio" and line["max"] > MAX_SPREAD * line["min"]
    return (line["median"],) * 2 if line["repeats"] and not is_scattered else (line["min"], line["max"])


def cell(line: dict[str, Any], field: str | None) -> str:
    if field in ("zcache", "baseline"):
        return with_unit(line["ours_median" if field == "zcache" else "theirs_median"], line["unit"])
    is_number = line["kind"] == "ratio" or not line["unit"]

    def text(value: float, unit: str) -> str:
        return f"{value:.2f}" if is_number else with_unit(value, unit)

    low, high = (line["min"], line["max"]) if field == "range" else bounds(line)
    if text(low, "") == text(high, ""):
        return text(high, line["unit"])
    return f"{text(low, '')} to {text(high, line['unit'])}"


def is_noise(line: dict[str, Any], other: dict[str, Any] | None) -> bool:
    if other:
        return line["min"] <= other["max"] and other["min"] <= line["max"]
    return line["kind"] == "ratio" and line["min"] < 1 < line["max"]


def in_words(factors: tuple[float, float], is_faster: bool) -> str:
    numbers = dict.fromkeys(f"{factor:.1f}" for factor in factors)
    return f"{' to '.join(numbers)} times as {'fast' if is_faster else 'slow'}"


def verdict(ours: dict[str, Any], theirs: dict[str, Any]) -> str:
    """Two times tie if their rounds overlap, or if they differ no more than a system may differ from itself."""
    shorter, longer = sorted([ours, theirs], key=lambda line: line["median"])
    if is_noise(ours, theirs) or longer["median"] <= (1 + TOLERANCE) * shorter["median"]:
        return "a tie"
    ratio = Line("", "", "s")  # formed per round, like the ratios of the page
    ratio.ours, ratio.theirs = longer["ours"], shorter["ours"]
    return in_words(bounds(ratio.as_json()), ours is shorter)


def ratio_verdict(line: dict[str, Any]) -> str:
    """The verdict on a ratio of speeds or of times."""
    if is_noise(line, None) or max(line["median"], 1 / line["median"]) <= 1 + TOLERANCE:
        return "a tie"
    is_larger, (low, high) = line["median"] > 1, bounds(line)
    return in_words((low, high) if is_larger else (1 / high, 1 / low), is_larger == line["unit"].endswith("/s"))


def fastest_rival(pattern: str, lines: dict[str, Any]) -> str:
    """The word of the fastest rival that has a line of this pattern, or * if none has."""
    measured = [rival for rival in RIVALS if pattern.replace("*", rival) in lines]
    return min(measured, key=lambda rival: lines[pattern.replace("*", rival)]["median"], default="*")


def resolve(pattern: str, lines: dict[str, Any]) -> str:
    return pattern.replace("*", fastest_rival(pattern, lines))


def result(match: re.Match[str], lines: dict[str, Any]) -> str:
    """The text for a match of RESULT, given the lines of its section by name."""
    _, pattern, field, other = match.groups("")
    name, other = resolve(pattern, lines), resolve(other, lines)
    if name not in lines or field == "verdict" and other and other not in lines:
        return MISSING
    if field == "rival":
        return RIVALS[fastest_rival(pattern, lines)]
    if field == "verdict":
        return verdict(lines[name], lines[other]) if other else ratio_verdict(lines[name])
    return cell(lines[name], field) + NOISE * (not field and is_noise(lines[name], lines.get(other)))


def paragraph(text: str) -> str:
    return textwrap.fill(text, WIDTH, break_long_words=False, break_on_hyphens=False)


def code_block(command: str) -> str:
    words = re.findall(r"--\S+ [^-]\S*|\S+", command)  # an option stays with its value
    rows = [words[0]]
    for word in words[1:]:
        if len(rows[-1]) + len(word) > WIDTH - 12:
            rows.append(word)
        else:
            rows[-1] += f" {word}"
    return "    " + " \\\n        ".join(rows)


def provenance(record: dict[str, Any]) -> str:
    identity, counts = record["identity"], sorted({line["runs"] for line in record["lines"]} - {1})
    span = " to ".join(map(str, sorted({*counts[:1], *counts[-1:]})))
    rounds = f"Median of {span} rounds" if counts else "One round"
    machine = "{cores} cores ({processor}), {memory} GiB, Linux {kernel}, {disk}".format_map(identity)
    return paragraph(f"{rounds} with {identity['version']}, on {machine}:")


def fill(text: str, record: dict[str, Any], command: str, has_chart: bool) -> str:
    """Fills in one section, and omits the rows and blocks that have no result."""
    lines = {line["name"]: line for line in record.get("lines", [])}

    def is_unmeasured(part: str) -> bool:
        names = [name for _, name, *_ in RESULT.findall(part)]
        return bool(names) and not any(name in lines for name in names)

    def value(match: re.Match[str]) -> str:
        return result(match, lines)

    blocks = []
    for block in text.split("\n\n"):
        if is_unmeasured(block) or block.startswith("![") and not has_chart:
            continue
        if SECTION.fullmatch(block):
            blocks.append(provenance(record) if lines else "This has not been measured. Run:")
            blocks.append(code_block(command))
        elif block.startswith("|"):
            blocks.append("\n".join(RESULT.sub(value, row) for row in block.splitlines() if not is_unmeasured(row)))
        else:
            blocks.append(paragraph(RESULT.sub(value, block)) if RESULT.search(block) else block)
    return "\n\n".join(blocks)


def by_heading(page: str) -> dict[str, str]:
    return {text.partition("\n")[0]: text for text in re.split(r"\n\n(?=## )", page.strip())}


def render(template: str, records: dict[str, Any], commands: dict[str, str], charted: set[str], published: str) -> str:
    """`records` has the saved record of each section that has run, `commands` the command of every section, and
    `charted` the sections that have drawn a chart."""
    parts, previous = by_heading(template), by_heading(published)
    for heading, text in parts.items():
        if section := SECTION.search(text):
            record = records.get(section[1], {})
            if record.get("lines") or heading not in previous:
                parts[heading] = fill(text, record, commands[section[1]], section[1] in charted)
            else:
                parts[heading] = previous[heading]
    return "\n\n".join(parts.values()) + "\n"


def render_readme(template: str, records: dict[str, Any], readme: str) -> str:
    """Replaces the template's section of the README."""
    lines = {section: {line["name"]: line for line in record["lines"]} for section, record in records.items()}

    def render_row(row: str) -> str:
        if any(result(match, lines.get(match[1], {})) == MISSING for match in RESULT.finditer(row)):
            pattern = ".*".join(map(re.escape, RESULT.sub("\0", row).split("\0")))
            if published := re.search(f"^{pattern}$", readme, re.M):
                return published[0]
        return RESULT.sub(lambda match: result(match, lines.get(match[1], {})), row)

    text = "\n".join(map(render_row, template.splitlines()))
    return "\n\n".join((by_heading(readme) | by_heading(text)).values()) + "\n"
