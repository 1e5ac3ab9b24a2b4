"""Checks the types of separate scripts in one run of mypy, whose command refuses two files with the same name.

Usage: python tests/scripts/check_types.py FILE...
"""

import sys
from collections import Counter

from mypy.build import build
from mypy.main import process_options

# A directory without Python, such as tests/mcp, must not stand for the library of that name.
OPTIONS = ["--strict", "--ignore-missing-imports", "--no-namespace-packages", "--disable-error-code=untyped-decorator"]


def main() -> None:
    sources, options = process_options([*OPTIONS, *sys.argv[1:]])
    uses = Counter(source.module for source in sources)
    for index, source in enumerate(sources):
        # The others keep their names, by which their neighbours import them.
        if uses[source.module] > 1 or source.module in sys.stdlib_module_names:
            source.module += f"_{index}"

    errors = build(sources, options).errors
    if errors:
        sys.exit("\n".join(errors))
    print(f"no type errors in {len(sources)} scripts")


if __name__ == "__main__":
    main()
