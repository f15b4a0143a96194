# SPDX-License-Identifier: Apache-2.0
"""Tests of the manual's references and of its generated pages. test_commands.py checks that it is installed."""

import importlib
import pathlib
import re
import subprocess

import pytest
from support.paths import ROOT

TREE = pathlib.Path(ROOT).resolve()
OPTIONS = TREE / "docs/reference/options.md"


def files(*patterns):
    found = [path for pattern in patterns for path in TREE.glob(pattern) if path.is_file()]
    assert found, patterns
    return found


def matches(pattern, path):
    return re.findall(pattern, path.read_text(encoding="utf-8"), re.M)


def links(page):
    """Yields the target file and the anchor of each relative link."""
    for name, anchor in matches(r"\]\((?!https?:)([^)#\s]*)#?([^)\s]*)\)", page):
        yield (page.parent / name).resolve() if name else page, anchor


def anchors(page):
    headings = {re.sub(r"[^\w -]", "", title.lower()).replace(" ", "-") for title in matches(r"^#+ (.*)", page)}
    return headings | set(matches(r'<a id="(.*?)">', page))


@pytest.mark.in_gate
def test_links_and_anchors_resolve():
    broken = [f"{page}: {target}#{anchor}"
              for page in files("*.md", "docs/**/*.md", "deploy/**/*.md", "python/*.md", "LICENSES/*.md",
                                "examples/*.md", "tests/*.md")
              for target, anchor in links(page) if not target.exists() or anchor and anchor not in anchors(target)]
    assert not broken, "\n".join(broken)


def test_installed_pages_link_only_to_installed_files():
    installed = files("SECURITY.md", "docs/**/*")
    assert not [(page, target) for page in installed if page.suffix == ".md"
                for target, _ in links(page) if target not in installed]


def test_installed_pages_do_not_name_the_contributors_guide():
    assert not [page for page in files("SECURITY.md", "docs/**/*", "man/*") if matches("HACKING", page)]


@pytest.mark.in_gate
def test_the_index_links_to_every_page():
    index = TREE / "docs/README.md"
    assert index in {target for target, _ in links(TREE / "README.md")}
    assert not set(files("docs/*/*.md")) - {target for target, _ in links(index)}


def test_the_code_of_the_guide_is_in_fenced_blocks_with_a_language():
    """The tests that run the guide would miss any other block."""
    for page in files("README.md", "docs/guide/*.md", "examples/*.md"):
        prose = re.sub(r"^```(sh|python|yaml|json|text|dockerfile)\n.*?^```$", "", page.read_text("utf-8"),
                       flags=re.M | re.S)
        assert not re.findall(r"^(?:```|    ).*", prose, re.M), page


def test_pages_named_in_messages_and_man_pages_exist():
    for path in files("man/*", "src/**/*.[ch]", "scripts/*", "deploy/**/*.y*ml", "meson.build"):
        for name in matches(r"(?:\b|(?<=\\fI))docs/[\w/\\-]+\.md", path):
            assert (TREE / name.replace("\\", "")).exists(), path


@pytest.mark.in_gate
def test_the_functions_on_the_way_of_a_request_are_in_the_files_that_it_names():
    page = (TREE / "docs/design/requests.md").read_text("utf-8")
    function, row = r"\b[a-z]+(?:_[a-z]+)+\b", r"(?m)^\| `([\w/]+\.c)` \| (.*) \|$"
    located = [(name, path) for path, names in re.findall(row, page) for name in re.findall(function, names)]
    named = set(re.findall(function, re.sub(row, "", page)))
    assert len(named) > 50 and sorted(name for name, _ in located) == sorted(named)
    for name, path in located:
        assert name in matches(r"^\w[^(;]*[ *](\w+)\(", TREE / "src" / path), path


def test_named_man_pages_exist():
    pages = {path.name.removesuffix(".in") for path in files("man/*")}
    for path in files("man/*", "src/**/*.[ch]", "*.md", "docs/**/*.md"):
        for name, section in matches(r"((?:mount\.)?zcache[\w.-]*)(?:\\fR)?\((\d)\)", path):
            assert f"{name}.{section}" in pages, path


@pytest.mark.in_gate
def test_the_options_page_is_that_of_the_program(zc, tmp_path):
    generated = tmp_path / "options.md"
    subprocess.run([TREE / "scripts/options-page", "--zcache", zc.binary, "--output", generated], check=True)
    assert OPTIONS.read_text("utf-8") == generated.read_text("utf-8"), "an option has changed: run scripts/options-page"


def test_the_options_page_has_every_option_and_default(zc):
    ids, text = matches(r'<a id="(.*?)">', OPTIONS), OPTIONS.read_text("utf-8")
    assert len(ids) == len(set(ids)) == len(anchors(OPTIONS)) - len(matches("^#", OPTIONS))
    commands = re.findall(r"^  zcache (\w+)  ", zc.ok("--help").stdout, re.M)
    assert {"mount", "run", "csi"} <= set(commands)
    for command in commands:
        names = set(re.findall(r"^  (?:-\w,|   ) --([\w-]+)", zc.ok(command, "--help-all").stdout, re.M))
        shared = set(ids) if command in ("mount", "serve") else set()
        assert {name for name in names - shared if f"{command}-{name}" not in ids} == {"help"}, command
    defaults = re.findall(r"^\| <a .* \| \S[^|]* \|$", text.partition("## zcache run")[0], re.M)
    assert len(defaults) == zc.ok("mount", "--help-all").stdout.count("Default:")
    assert matches(r"`--chunk-size SIZE` \| Unit of caching; .* 64MiB\. \| 4MiB \|$", OPTIONS)


def test_a_benchmark_run_replaces_only_its_own_section(monkeypatch):
    monkeypatch.syspath_prepend(TREE / "tests/bench")
    page = importlib.import_module("bench.page")
    template = (TREE / "tests/bench/report.md").read_text(encoding="utf-8")
    published = (TREE / "docs/reference/benchmarks.md").read_text(encoding="utf-8")
    identity = {"version": "zcache 9", "cores": 1, "processor": "x", "memory": 1, "kernel": "6.1", "disk": "xfs"}
    line = {"name": "default", "kind": "ratio", "unit": "s", "median": 0.5, "min": 0.4, "max": 0.6,
            "ours_median": 7, "theirs_median": 14, "runs": 3, "repeats": True}
    records = {"direct": {"identity": identity, "lines": [line]}}
    new = page.by_heading(page.render(template, records, {"direct": "direct --runs 3"}, set(), published))
    old, heading = page.by_heading(published), "## Direct reads of a cached model"
    assert "---|\n| default options | 7 s | 14 s | 0.50 |\n\nMedian of 3 rounds with zcache 9," in new.pop(heading)
    del old[heading]
    assert new == old


def test_only_results_whose_rounds_overlap_are_marked_as_noise(monkeypatch):
    monkeypatch.syspath_prepend(TREE / "tests/bench")
    page = importlib.import_module("bench.page")
    rounds = {"a": (1, 2, 3), "b": (2.5, 4, 5), "c": (6, 7, 8), "even": (0.9, 1.1, 1.2), "ahead": (1.1, 1.2, 1.3)}
    lines = [{"name": name, "kind": "value" if len(name) == 1 else "ratio", "unit": "s", "min": low, "median": median,
              "max": high, "repeats": True} for name, (low, median, high) in rounds.items()]
    text = page.fill("{x/a~b}, {x/a~c}, {x/c~a}, {x/even}, {x/ahead}", {"lines": lines}, "", False)
    assert text == "2 s†, 2 s, 7 s, 1.10†, 1.20"


@pytest.mark.parametrize("ours, theirs, published", [
    ([10, 10.4, 9.8], [20, 20, 21], "0.50"),
    ([10, 15, 10], [20, 30, 20], "0.50"),  # every round gives the same ratio
    ([10, 10, 10], [20, 10, 19], "0.50 to 1.00"),
    ([10, 14, 10.4], [20, 28, 20], "0.50 to 0.52"),  # only the baseline disagrees with itself
    ([10, 20, 10], [20, 20, 20], "0.50 to 1.00"),
    ([10, 30, 50], [20, 20, 20], "0.50 to 2.50"),  # the odd rounds agree with the even one by chance
    ([4.1, 4.3, 4.2], [], "4.2 s"),
    ([4.1, 6, 4.2], [], "4.1 to 6 s"),
    ([0, 0, 0], [], "0 s"),
    ([4.1], [], "4.1 s"),
])
def test_a_result_that_does_not_repeat_is_published_as_a_range(monkeypatch, ours, theirs, published):
    monkeypatch.syspath_prepend(TREE / "tests/bench")
    line = importlib.import_module("bench.measure").Line("x", "x", "s", ratio=bool(theirs))
    line.ours, line.theirs = ours, theirs
    assert importlib.import_module("bench.page").cell(line.as_json(), None) == published


@pytest.mark.parametrize("baseline, expected", [([5, 5, 5, 5], 3), ([5, 9, 5, 5, 5, 5, 5], 6), ([5, 9] * 4, 7)])
def test_rounds_are_added_until_the_baseline_agrees_with_itself(monkeypatch, baseline, expected):
    monkeypatch.syspath_prepend(TREE / "tests/bench")
    measured = []
    for number in importlib.import_module("bench.measure").rounds(3, 7, lambda: [measured]):
        measured.append(baseline[number])
    assert len(measured) == expected


@pytest.mark.parametrize("ours, theirs, expected", [
    ([1.9, 2, 2.1], [4.8, 5, 5.2], "2 s, 2.5 times as fast"),
    ([2, 3, 2], [4, 5, 6], "2 to 3 s, 1.7 to 3.0 times as fast"),
    ([2, 2.18, 2], [5, 4.6, 5], "2 s, 2.1 to 2.5 times as fast"),  # only the ratio disagrees with itself
    ([4.8, 5, 5.2], [1.9, 2, 2.1], "5 s, 2.5 times as slow"),
    ([1, 2, 4.5], [4, 5, 6], "1 to 4.5 s, a tie"),
    ([4.7, 4.8, 4.9], [5, 5.1, 5.2], "4.8 s, a tie"),
])
def test_a_verdict_follows_the_rule_of_the_page(monkeypatch, ours, theirs, expected):
    monkeypatch.syspath_prepend(TREE / "tests/bench")
    lines = [importlib.import_module("bench.measure").Line(name, name, "s", ratio=False) for name in "ab"]
    lines[0].ours, lines[1].ours = ours, theirs
    record = {"lines": [line.as_json() for line in lines]}
    assert importlib.import_module("bench.page").fill("{x/a}, {x/a.verdict~b}", record, "", False) == expected


@pytest.mark.parametrize("rivals, expected", [
    ({"mountpoint": 6, "rclone": 4, "s3fs": 3.1}, "s3fs: 3.1 s, a tie"),
    ({"mountpoint": 6, "rclone": 1.5, "s3fs": 9}, "rclone: 1.5 s, 2.0 times as slow"),
    ({"mountpoint": 6, "local": 1, "warm": 1}, "mountpoint-s3: 6 s, 2.0 times as fast"),
    ({"local": 1}, "not measured: not measured, not measured"),
])
def test_the_baseline_is_the_fastest_rival(monkeypatch, rivals, expected):
    monkeypatch.syspath_prepend(TREE / "tests/bench")
    lines = []
    for system, seconds in {"zcache": 3, **rivals}.items():
        line = importlib.import_module("bench.measure").Line(f"a-{system}", "", "s", ratio=False)
        line.ours = [seconds] * 3
        lines.append(line.as_json())
    row = "{x/a-*.rival}: {x/a-*}, {x/a-zcache.verdict~a-*}"
    assert importlib.import_module("bench.page").fill(row, {"lines": lines}, "", False) == expected


@pytest.mark.parametrize("unit, ours, expected", [
    ("files/s", [7.5, 11.6, 9], "a tie"),
    ("files/s", [10.5] * 3, "a tie"),
    ("files/s", [15] * 3, "1.5 times as fast"),
    ("files/s", [5, 8, 5], "1.2 to 2.0 times as slow"),
    ("s", [15] * 3, "1.5 times as slow"),
    ("s", [5] * 3, "2.0 times as fast"),
])
def test_the_verdict_on_a_ratio_follows_its_unit(monkeypatch, unit, ours, expected):
    monkeypatch.syspath_prepend(TREE / "tests/bench")
    line = importlib.import_module("bench.measure").Line("a", "", unit)
    line.ours, line.theirs = ours, [10] * 3
    record = {"lines": [line.as_json()]}
    assert importlib.import_module("bench.page").fill("{x/a.verdict}", record, "", False) == expected


def printed_times(template, text):
    """Maps each result of the template to the numbers that `text` has in its place: one, or a range."""
    placeholder, times = r"\{(\w+/[\w*-]+(?:\.\w+)?)[^}]*\}", {}
    for row in re.findall(r"^.*\{.*", (TREE / "tests/bench" / template).read_text("utf-8"), re.MULTILINE):
        parts = re.split(placeholder, row)
        filled = re.search("^" + "([^|;\n]*)".join(map(re.escape, parts[::2])) + "$", text, re.MULTILINE)
        for name, cell in zip(parts[1::2], filled.groups() if filled else ()):
            times.setdefault(name, []).append(re.findall(r"[\d.]+", cell.replace(",", "")))
    return times


def assert_repeats_the_results(readme, published):
    headlines, results = printed_times("report-readme.md", readme), printed_times("report.md", published)
    times = [(name, time) for name, printed in headlines.items() if "." not in name for time in printed]
    assert len(times) == len(re.findall(r"\d s\b", readme.partition("## Performance")[2].partition("\n## ")[0])) > 0
    assert len([name for name, _ in times if "*" in name]) == len(times) / 2 == 6
    for name, time in times:
        candidates = [results[line][0] for rival in ("mountpoint", "rclone", "s3fs", "direct")
                      if (line := name.replace("*", rival)) in results]
        assert time in candidates and float(time[0]) <= min(float(other[-1]) for other in candidates), name


@pytest.mark.in_gate
def test_the_readme_repeats_the_published_results():
    assert_repeats_the_results(*((TREE / name).read_text("utf-8")
                                 for name in ("README.md", "docs/reference/benchmarks.md")))


def test_a_benchmark_run_replaces_only_its_own_figures_in_the_readme(monkeypatch):
    monkeypatch.syspath_prepend(TREE / "tests/bench")
    page = importlib.import_module("bench.page")
    template, summary, readme = ((TREE / name).read_text("utf-8")
                                 for name in ("tests/bench/report.md", "tests/bench/report-readme.md", "README.md"))
    identity = {"version": "zcache 9 (abc)", "cores": 5, "processor": "x", "memory": 1, "kernel": "6.1", "disk": "xfs"}
    records = {}
    for value, (section, name) in enumerate(dict.fromkeys(found[:2] for found in page.RESULT.findall(template)), 1):
        line = {"name": name, "kind": "value", "unit": "s", "runs": 3, "repeats": True, "ours": [value] * 3}
        line |= dict.fromkeys(["min", "median", "max", "ours_median", "theirs_median"], value)
        records.setdefault(section, {"identity": identity, "lines": []})["lines"].append(line)
    new = page.render_readme(summary, records, readme)
    assert_repeats_the_results(new, page.render(template, records, dict.fromkeys(records, "command"), set(), ""))
    figures = page.by_heading(new)["## Performance"]
    assert new == readme.replace(page.by_heading(readme)["## Performance"], figures)
    partly = page.render_readme(summary, {"grid": records["grid"]}, readme)
    changed = set(partly.splitlines()) - set(readme.splitlines())
    assert changed == {row for row in figures.splitlines() if re.match(r"\|.*eight nodes", row)} != set()


@pytest.mark.needs("root")
def test_benchmarks_refuse_a_disk_on_which_nothing_would_be_cached(zc, tmp_path):
    disk, results = tmp_path / "disk", tmp_path / "results"
    disk.mkdir()
    command = [TREE / "tests/bench/report", "--quick", "--only", "names", "--zcache", zc.binary, "--results", results]
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=20m", "none", disk], check=True)
    try:
        (disk / "ballast").write_bytes(bytes(19 << 20))
        report = subprocess.run(command, env={**zc.env, "TMPDIR": str(disk)}, capture_output=True, text=True,
                                check=False)
    finally:
        subprocess.run(["umount", disk], check=True)
    assert report.returncode == 1 and "1 MiB free, and the caches need 2 MiB" in report.stderr, report.stderr
    assert list(results.iterdir()) == []


def test_the_diagram_of_a_commit_has_the_transitions_of_the_code():
    table = (TREE / "src/data/staging/commit/machine.c").read_text()
    groups = dict(re.findall(r"^#define (RECONCILING|PUBLISHING) (.*)", table, re.MULTILINE))
    coded = set()
    for event, sources, target in re.findall(r"\[ON_(\w+)\] = \{(.*), COMMIT_(\w+)\}", table):
        expanded = re.sub(r"\w+", lambda word: groups.get(word[0], word[0]), sources)
        coded |= {(source, event, target) for source in re.findall(r"COMMIT_(\w+)", expanded)}
    page = (TREE / "docs/design/write-path.md").read_text()
    drawn = {(source, event, target) for source, target, events in re.findall(r"(\w+) --> (\w+): (.*)", page)
             for event in events.split(", ")}
    assert drawn == coded != set()
