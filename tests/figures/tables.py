"""The generated blocks of the pages."""

import statistics
from collections.abc import Callable, Iterable
from typing import Any

from .data import Figures, Measurement, Results
from .markdown import duration, join, number, paragraph, ratio, table

NOT_MEASURED = "not measured"
WORKLOADS = {"tiny": "50 tiny cases", "contest": "16 cases of a contest"}
LANGUAGES = {"c": "C", "cpp": "C++", "python": "Python", "javascript": "JavaScript", "java": "Java"}
EXECUTORS = {"": "containers", "-native": "native nodes"}


def distinct(texts: Iterable[str]) -> str:
    return "; ".join(dict.fromkeys(texts))


def build_of(measurement: Measurement) -> str:
    return f"version {measurement['version']}, profile `{measurement['profile']}`"


def method(measurement: Measurement, text: str, disturbed: int = 0) -> str:
    """Returns the line below a table. `disturbed` is the number of turns after which the host did not become idle."""
    results = measurement["results"]
    command = f"`quorun bench {results['command']}`; " if "command" in results else ""
    disturbed += results.get("disturbed", 0)
    warning = f" The host stayed busy after {disturbed} of the turns, so those are less reliable." if disturbed else ""
    return paragraph(f"Method: {command}{text}; {build_of(measurement)}.{warning}")


def machines(figures: Figures) -> str:
    if not figures:
        return "No figure is measured yet."
    text = "{cores} cores ({processor}), {memory_gib} GiB of memory and Linux {kernel}"
    described = distinct(text.format(**measurement["machine"]) for measurement in figures.values())
    builds = distinct(map(build_of, figures.values()))
    return paragraph(f"Measured with {builds}. Three nodes, the programs and the client share a host with {described}.")


def dates(figures: Figures) -> str:
    if not figures:
        return ""
    minutes = sum(measurement["seconds"] for measurement in figures.values()) / 60
    return f"The measurements are from {distinct(measurement['date'] for measurement in figures.values())}, and took {minutes:.0f} minutes."


def busy(measurement: Measurement) -> str:
    results = measurement["results"]
    references = [name for name in ("plain", "isolate") if name in results["mean"]]
    header = ["submissions per minute and core", "Quorun"]
    for name in references:
        header += [name, "wall ratio", "CPU ratio"]

    rows = []
    for workload, systems in [*results["rows"].items(), ("geometric mean", results["mean"])]:
        row = [workload, number(systems["quorun"]["per_core_minute"])]
        for name in references:
            row += [number(systems[name]["per_core_minute"]), ratio(systems[name]["wall_ratio"]), ratio(systems[name]["cpu_ratio"])]
        rows.append(row)

    notes = ""
    if "isolate" in references:
        notes = (
            "isolate is the sandbox of Judge0 and Piston. The plain judge uses it here, without the servers of those systems. "
            "Where it leaves cores idle, more workers would bring its wall ratio towards the CPU ratio."
        )
    if "toolchains" in results:
        notes = "Toolchains: " + ", ".join(f"{LANGUAGES[name]} `{version}`" for name, version in results["toolchains"].items()) + "."
    return join(table(header, rows), method(measurement, "geometric means"), paragraph(notes))


def short_jobs(measurement: Measurement) -> str:
    rows = []
    for program, systems in measurement["results"]["programs"].items():
        names = {"cluster": {"hello": "`hello`", "numpy": "imports NumPy"}[program], "bare": "… bare", "docker run": "… with `docker run`"}
        for system, name in names.items():
            if times := systems.get(system):
                rows.append(
                    [
                        name,
                        duration(times["p50_ms"]),
                        ratio(times["p50_ratio"]),
                        duration(times["processor_ms"]),
                        ratio(times["processor_ratio"]),
                        number(times["per_second"]),
                    ]
                )
    header = ["Python program", "one request", "÷ bare", "CPU time", "÷ bare", "jobs per second"]
    return join(table(header, rows), method(measurement, "medians, for each `--program`"))


def languages(measurement: Measurement) -> str:
    results = measurement["results"]
    columns = [column for name in results["references"] for column in (name, "ratio")]
    header = ["solution", "1 case, ms", *columns, "20 cases, ms", *columns]

    rows = []
    for name, values in results["rows"].items():
        rows.append(
            [name, *(ratio(value) if column == "ratio" else number(value) for column, value in zip(header[1:], values, strict=True))]
        )
    means = iter(results["mean"])
    rows.append(["geometric mean", *(ratio(next(means)) if column == "ratio" else "" for column in header[1:])])

    notes = "isolate's time includes one `--init` and `--cleanup`, but no request, queue or record." if "isolate" in columns else ""
    return join(table(header, rows), method(measurement, "geometric means"), notes)


def small_cases(measurement: Measurement) -> str:
    results = measurement["results"]
    header = ["ms", "reuse_runtime"]
    for name in "share_process", "default", results["reference"]:
        header += [name, "wall ratio", "CPU ratio"]

    rows = []
    for name, values in [*results["rows"].items(), ("geometric mean", results["mean"])]:
        rows.append(
            [name, *(ratio(value) if "ratio" in column else f"{value:,.0f}" for column, value in zip(header[1:], values, strict=True))]
        )
    return join(table(header, rows), method(measurement, "geometric means"))


def sessions(measurement: Measurement) -> str:
    results = measurement["results"]
    names = {
        "docker exec": "`docker exec` that changes a file",
        "command": "the same command in a session",
        "command beside files": f"… beside {results['files']:,} files",
        "cell": "short cell of Python",
        "docker run": "`docker run` of that command",
        "new session": "new session, until its first answer",
        "fork": "fork, until its first answer",
    }
    commands = results["commands"]
    starts = results["starts"]

    rows = []
    for group, reference in (commands["times"], "docker exec"), (starts["times"], "docker run"):
        for action, times in group.items():
            row = [names[action]]
            for kind in "ms", "cpu_ms":
                row += [duration(times[kind]), ratio(times[kind] / group[reference][kind])]
            rows.append(row)

    text = f"medians of {commands['count']} commands and {starts['count']} starts of each kind"
    header = ["what", "time", "÷ Docker", "CPU time", "÷ Docker"]
    return join(table(header, rows), method(measurement, text, commands["disturbed"] + starts["disturbed"]))


def links(measurement: Measurement) -> str:
    results = measurement["results"]
    rows = [[name, f"{row['trip_ms']:.2f} ms", f"{row['mb_per_s']:,.0f} MB/s"] for name, row in results["rows"].items()]
    text = f"medians of {results['count']} turns, between two programs in Python"
    return join(table(["through", "round trip", "download"], rows), method(measurement, text, results["disturbed"]))


def features(measurement: Measurement) -> str:
    results = measurement["results"]
    rows = []
    for name, row in results["rows"].items():
        ours = row["times"]["quorun"]["ms"]
        plain = row["times"]["plain"]["ms"]
        rows.append([name, duration(ours), duration(plain), ratio(ours / plain)])

    disturbed = sum(row["disturbed"] for row in results["rows"].values())
    return join(table(["work", "Quorun", "plain", "ratio"], rows), method(measurement, f"medians of {results['count']} turns", disturbed))


def kills(what: str, text: str) -> Callable[[Measurement], str]:
    def block(measurement: Measurement) -> str:
        times = measurement["results"]["times_ms"]
        row = [what, str(len(times)), duration(statistics.median(times)), duration(max(times))]
        return join(table(["what", "kills", "median", "longest"], [row]), method(measurement, text))

    return block


def acceptance(measurement: Measurement) -> str:
    results = measurement["results"]
    names = {"per_second": "accepted per second", "processor_us": "CPU time of the nodes for each, µs", "p99_ms": "99th percentile, ms"}
    rows = []
    for key, name in names.items():
        ours = results[key]
        theirs = results[f"etcd_{key}"]
        # The machine's speed drifts, so the rates are compared within each round.
        factor = results["p3_ratio"] if key == "per_second" else ours / theirs
        rows.append([name, number(ours), number(theirs), ratio(factor)])
    header = ["submissions or puts of 1 KB", "Quorun", f"etcd {results['etcd']}", "Quorun ÷ etcd"]
    return join(table(header, rows), method(measurement, "medians, and for the rate that of the rounds' ratios"))


def completion(measurement: Measurement) -> str:
    rate = number(measurement["results"]["per_second"])
    return join(f"The cluster accepts, assigns and completes {rate} jobs per second.", method(measurement, "one run"))


def memory(figures: Figures) -> str:
    texts: list[tuple[str, str, str]] = [
        ("idle", "idle after its first job", "{node_mib:.0f} MiB"),
        ("idle", "… its share of a core", "{core_percent:.1f}%"),
        ("queued", "with {jobs:,} queued jobs of one line", "{node_mib:.0f} MiB"),
        ("complete", "after {jobs:,} jobs, with retention raised to keep them", "{node_mib:.0f} MiB"),
        ("complete", "… at its peak", "{peak_mib:.0f} MiB"),
    ]
    rows = []
    for part, name, value in texts:
        if part in figures:
            results = figures[part]["results"]
            rows.append([name.format(**results), value.format(**results), figures[part]["version"], f"`{figures[part]['profile']}`"])

    missing = [not_measured(part) for part in ("idle", "queued", "complete") if part not in figures]
    return join(table(["largest node", "result", "version", "profile"], rows) if rows else "", *missing)


def not_measured(part: str) -> str:
    return f"The part `{part}` is {NOT_MEASURED} yet."


def headline(figures: Figures) -> str:
    """Returns the README's claim about a full host."""
    if "busy" not in figures:
        return f"The throughput of a fully loaded host is {NOT_MEASURED} yet."

    rates = {system: number(mean["per_core_minute"]) for system, mean in figures["busy"]["results"]["mean"].items()}
    text = f"**On a fully loaded host, Quorun judges {rates['quorun']} submissions per minute and core in containers.**"
    text += f" A judge without any sandbox manages {rates['plain']}"
    if "isolate" in rates:
        text += f", and with isolate, the sandbox of Judge0 and Piston, {rates['isolate']}"
    text += ". Each submission is new, and is compiled and run against all of its test cases."
    return paragraph(text)


def throughputs(figures: Figures) -> str:
    """Returns the README's table of the mean, and of the workloads that compare best and worst with the plain judge."""
    systems = {"quorun": "Quorun", "plain": "no sandbox"}
    if "busy" in figures and "isolate" in figures["busy"]["results"]["mean"]:
        systems["isolate"] = "isolate"

    def row(name: str, measured: dict[str, Any]) -> list[str]:
        rates = {system: measured[system]["per_core_minute"] for system in systems if system in measured}
        quorun, plain, *others = map(number, rates.values())
        return [name, quorun, plain, ratio(rates["quorun"] / rates["plain"]), *others]

    rows = []
    for suffix, executor in EXECUTORS.items():
        if f"busy{suffix}" not in figures:
            rows.append([executor, NOT_MEASURED])
            continue
        results = figures[f"busy{suffix}"]["results"]
        rows.append(row(f"**{executor}**, geometric mean of {len(results['rows'])} workloads", results["mean"]))
        ranked = sorted(results["rows"].items(), key=lambda item: item[1]["plain"]["wall_ratio"])
        for rank, (workload, measured) in ("best", ranked[0]), ("worst", ranked[-1]):
            language, problem = workload.split("/")
            rows.append(row(f"… {rank} ratio: {LANGUAGES[language]}, {WORKLOADS[problem]}", measured))
    quorun, plain, *others = systems.values()
    return table(["submissions per minute and core", quorun, plain, "ratio", *others], rows)


def explanation(figures: Figures) -> str:
    """Returns the README's text on how to read the table of `throughputs`."""
    if not any(f"busy{suffix}" in figures for suffix in EXECUTORS):
        return ""
    return paragraph(
        "The ratio is Quorun's rate divided by the rate without a sandbox. Best and worst mean this ratio, not the rate."
        " Quorun can beat a judge without a sandbox, because that starts an interpreter for each case, and `javac` for each submission."
        " Quorun forks Python, Node and the JVM from waiting interpreters, keeps `javac` running, and has precompiled C++ headers."
        " On these native nodes, only Python and `javac` wait. A C program has no slow start to save, so its rows show Quorun's own cost."
    )


def latencies(figures: Figures) -> str:
    """Returns the README's table of single requests."""

    def python(program: str) -> Callable[[Results], list[str]]:
        return lambda results: [duration(results["programs"][program][system]["p50_ms"]) for system in ("cluster", "bare")]

    def function(results: Results) -> list[str]:
        reference = "in isolate" if results["reference"] == "isolate" else "as plain processes"
        return [duration(results["mean"][0]), f"{duration(results['mean'][-3])} {reference}"]

    def command(results: Results) -> list[str]:
        times = results["commands"]["times"]
        return [duration(times["command"]["ms"]), f"{duration(times['docker exec']['ms'])} for `docker exec`"]

    def kill(results: Results) -> list[str]:
        return [duration(statistics.median(results["times_ms"]))]

    lines: list[tuple[str, str, Callable[[Results], list[str]]]] = [
        ("short", 'Python "hello" in a container', python("hello")),
        ("short-native", "… on a native node", python("hello")),
        ("short", "Python that imports NumPy, in a container", python("numpy")),
        ("small-cases", "a function with 100 cases and `reuse_runtime`, mean of the languages", function),
        ("sessions", "a command in a session, with its files committed", command),
        ("leader-killed", "leader killed, until the next job is accepted", kill),
        ("node-killed", "node killed, until its jobs run elsewhere", kill),
    ]
    rows = [[name, *(cells(figures[part]["results"]) if part in figures else [NOT_MEASURED])] for part, name, cells in lines]
    return table(["time of a whole request", "Quorun", "the same program without Quorun"], rows)


def slower_languages(figures: Figures) -> str:
    if "languages" not in figures:
        return ""
    rows = figures["languages"]["results"]["rows"]
    slower = [f"`{name}` ({ratio(factor)} times as long)" for name, (_ms, _plain_ms, factor, *_) in rows.items() if factor > 1]
    if not slower:
        return ""
    return paragraph(f"In containers, a single submission with one case takes longer than with the plain toolchain in {', '.join(slower)}.")


# The blocks that show one part, and have its name.
SECTIONS: dict[str, Callable[[Measurement], str]] = {
    "busy": busy,
    "busy-native": busy,
    "short": short_jobs,
    "short-native": short_jobs,
    "languages": languages,
    "small-cases": small_cases,
    "sessions": sessions,
    "links": links,
    "features": features,
    "leader-killed": kills("leader killed, until the next accepted job", "no program is executed"),
    "node-killed": kills("follower killed, until its jobs run elsewhere", "jobs in containers print the time of their start"),
    "accept": acceptance,
    "complete": completion,
}


def render(figures: Figures) -> dict[str, str]:
    """Returns all blocks by their names."""
    summary = [headline, throughputs, explanation, latencies, slower_languages, machines]
    blocks = {
        "summary": join(*(part(figures) for part in summary)),
        "machine": join(machines(figures), dates(figures)),
        "memory": memory(figures),
    }
    for part, section in SECTIONS.items():
        blocks[part] = section(figures[part]) if part in figures else not_measured(part)
    return blocks
