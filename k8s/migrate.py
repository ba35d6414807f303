#!/usr/bin/env python3
"""Turns values of the chart tempo-distributed into values that install Vivace beside it.

    helm get values tempo | python3 k8s/migrate.py - > values.yaml

The new values go to standard output. A report goes to standard error: what became of each old value, and what is
left to do. docs/guides/migrate-from-tempo.md leads through the move. Needs PyYAML.
"""

import argparse
import sys
from importlib.util import find_spec


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("files", nargs="*", metavar="FILE", help="values, merged as by Helm; - is standard input")
    parser.add_argument("-f", "--values", action="append", default=[], metavar="FILE", help="the same, as in Helm")
    parser.add_argument(
        "--set-file",
        action="append",
        default=[],
        metavar="KEY=FILE",
        help="a file of Tempo that is not in the values: config=tempo.yaml or overrides=overrides.yaml",
    )
    parser.add_argument("--key", help="where the values are in those of a parent chart, if they are not found")
    parser.add_argument("--all", action="store_true", help="give each value a line of its own in the report")
    given = parser.parse_intermixed_args()
    if not (given.files or given.values or given.set_file):
        parser.error("name a values file, or - for standard input")
    return given


def main() -> None:
    given = arguments()
    if not find_spec("yaml"):
        sys.exit("PyYAML is missing: pip install pyyaml")
    from migration import convert, files, report

    try:
        values, notes = files.read([*given.values, *given.files])
        move = convert.convert(values, given.key, files.texts(given.set_file), notes)
    except files.Unreadable as problem:
        sys.exit(str(problem))
    sys.stdout.reconfigure(encoding="utf-8")
    print(move.new.text(), end="", flush=True)
    print(report.report(move, given.all), end="", file=sys.stderr)


if __name__ == "__main__":
    main()
