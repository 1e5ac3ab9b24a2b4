"""Measures Quorun's speed, memory and failover, and writes the figures into the README and the benchmarks."""

import argparse
import signal
import sys
import unittest
from pathlib import Path

from . import data, measure, pages, selftest, tables
from .data import Failure
from .parts import PARTS


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="tests/figures/run", description=__doc__)
    commands = parser.add_subparsers(dest="command", required=True)

    real = commands.add_parser("measure", help="build the binary, measure it, store the results in docs/figures.json, and report")
    real.add_argument("--profile", choices=["release", "dist"], default="release", help="build profile (default: release)")
    trial = commands.add_parser("trial", help="try the parts at tiny sizes; writes only below target/, and prints the tables")
    trial.add_argument("binary", type=Path, help="any build of quorun")
    for command in real, trial:
        command.add_argument("parts", nargs="*", metavar="PART", help=f"{', '.join(PARTS)} (default: all)")
        command.add_argument("--isolate", type=Path, metavar="FILE", help="also compare with this isolate 1.x; needs cgroup v1")
        command.add_argument("--etcd", default="etcd", metavar="FILE", help="etcd 3.4 or newer (default: the one on the PATH)")

    commands.add_parser("report", help="write the stored figures into the pages")
    commands.add_parser("check", help="fail if a page differs from the stored figures")
    commands.add_parser("check-release", help="also fail unless every part was measured on the version in Cargo.toml")
    commands.add_parser("selftest", help="test report and the checks")
    return parser.parse_args()


def run_parts(arguments: argparse.Namespace) -> None:
    # Unwinding stops the nodes.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    signal.signal(signal.SIGHUP, signal.default_int_handler)
    plan = measure.Plan(arguments.parts or list(PARTS), arguments.etcd, arguments.isolate)
    if arguments.command == "trial":
        failed = measure.trial(plan, arguments.binary)
        print("\n\n".join(tables.render(data.load(data.TRIAL_FILE)).values()))
    else:
        failed = measure.measure(plan, arguments.profile)
        pages.report(data.load(data.FILE))

    if failed:
        raise Failure(f"these parts have failed, and gave no figures: {' '.join(failed)}")


def main() -> None:
    arguments = parse_arguments()
    match arguments.command:
        case "measure" | "trial":
            run_parts(arguments)
        case "report":
            pages.report(data.load(data.FILE))
        case "check":
            pages.check(data.load(data.FILE))
        case "check-release":
            figures = data.load(data.FILE)
            data.check_release(figures, list(PARTS), data.tree_version())
            pages.check(figures)
        case "selftest":
            unittest.main(selftest, argv=sys.argv[:1])


if __name__ == "__main__":
    try:
        main()
    except Failure as failure:
        sys.exit(f"figures: {failure}")
    except KeyboardInterrupt:
        sys.exit("figures: interrupted; the finished parts are stored, and `tests/figures/run report` writes them into the pages")
