"""Grades a submission group by group, as problemtools does. plan.json has the settings."""

import json
import math
import re
import subprocess
import sys
from pathlib import Path
from typing import Any

# Verdicts from the worst to the best.
CODES = {
    "runtime_error": "RTE",
    "memory_limit": "MLE",
    "time_limit": "TLE",
    "output_limit": "OLE",
    "wrong_answer": "WA",
    "accepted": "AC",
}
MAX_POINTS = 1e9
PLAN = json.loads(Path("plan.json").read_text())
CASES = {case["name"]: case for case in json.load(sys.stdin)}

Group = dict[str, Any]
Result = tuple[str, float]


def counts(part: Group, group: Group) -> bool:
    """Groups inherit ignore_sample, but only data/ has the samples as a part."""
    is_ignored = "ignore_sample" in group["flags"] and not group["custom"]
    return not (is_ignored and part["name"] == "sample" and len(group["parts"]) > 1)


def default_grader(flags: list[str], results: list[Result]) -> Result:
    codes, scores = zip(*results)
    verdict, score = min(codes, key=list(CODES.values()).index), sum(scores)
    first = next((code for code in codes if code != "AC"), "AC")
    verdicts = {"worst_error": verdict, "no_errors": verdict, "first_error": first}
    totals = {"sum": score, "avg": score / len(scores), "min": min(scores), "max": max(scores)}
    for flag in flags:
        verdict = "AC" if flag == "always_accept" else verdicts.get(flag, verdict)
        score = totals.get(flag, score)
    if "accept_if_any_accepted" in flags and "AC" in codes:
        verdict = "AC"
    return verdict, round(score, 6)


def custom_grader(flags: list[str], results: list[Result]) -> Result:
    lines = "".join(f"{verdict} {score}\n" for verdict, score in results)
    command = PLAN["command"].split() + flags
    run = subprocess.run(command, input=lines, capture_output=True, text=True, check=False)
    if run.returncode:
        sys.exit(f"exit code {run.returncode}\n{run.stderr}")
    found = re.fullmatch(r"(\w+)\s+(-?[0-9.]+)\s*", run.stdout)
    if not found or found[1] not in CODES.values():
        sys.exit(f"it printed {run.stdout!r}, not a verdict and a score")
    return found[1], float(found[2])


def grade_case(case: dict[str, Any], group: Group) -> "Result | None":
    if case["verdict"] != "accepted":
        return (CODES[case["verdict"]], group["reject_score"]) if case["verdict"] in CODES else None
    return "AC", group["accept_score"] * case["score"] if case["points"] is None else case["points"]


def grade(group: Group) -> "Result | None":
    """Returns the result of a group, unless none of its cases has run. Notes the score in it."""
    results = []
    for part in group["parts"]:
        result = grade(part) if "parts" in part else grade_case(CASES[part["name"]], group)
        if not result:
            continue
        stops = result[0] != "AC" and not group["continues"]
        if counts(part, group) or stops:
            results.append(result if PLAN["scoring"] and counts(part, group) else (result[0], 0))
        if stops:
            break
    if not results:
        return None
    result = (custom_grader if group["custom"] else default_grader)(group["flags"], results)
    if group["custom"] and PLAN["scoring"] and result[1] > (group["range"][1] or math.inf):
        sys.exit(f"it gave {result[1]} points, but the range ends at {group['range'][1]}")
    group["score"] = result[1] if PLAN["scoring"] else float(result[0] == "AC")
    return result


def most(group: Group) -> float:
    """Returns the end of the range, or else the default score if all cases are accepted."""
    if not PLAN["scoring"]:
        return 1
    if group["range"][1] is not None:
        return float(group["range"][1])
    parts = [part for part in group["parts"] if counts(part, group)]
    scores = [most(part) if "parts" in part else group["accept_score"] for part in parts]
    return default_grader(group["flags"], [("AC", score) for score in scores])[1]


def points(group: Group) -> dict[str, Any]:
    """Returns the points of a group and of all groups in it, by their names."""
    own = {"points": group.get("score", 0), "max_points": most(group)}
    found = {group["name"]: {key: min(max(value, 0), MAX_POINTS) for key, value in own.items()}}
    for part in group["parts"]:
        if "parts" in part:
            found |= points(part)
    return found


def main() -> None:
    if PLAN["build"] and subprocess.call(["bash", "-c", PLAN["build"]]):
        sys.exit(1)
    verdict, score = grade(PLAN["data"]) or (None, 0)
    groups = points(PLAN["data"])
    job = groups.pop("") | {"groups": groups}
    if verdict != "AC" or not PLAN["scoring"]:
        job["accepted"] = verdict == "AC"
    if PLAN["minimizes"]:
        excess = max(score - (PLAN["data"]["range"][0] or 0), 0)
        job["score"] = 1 / (1 + math.log1p(excess)) if verdict == "AC" else 0
    print(json.dumps(job))


main()
