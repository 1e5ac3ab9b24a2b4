import os
import sys

answer, feedback = sys.argv[2:4]
# Hidden files must be kept between the passes too.
seen = os.path.join(feedback, ".letters")
words = sys.stdin.read().split()
if len(words) != 1:
    sys.exit(43)
if not os.path.exists(seen):
    if len(words[0]) > 10 or set(words[0]) - set("ab"):
        sys.exit(43)
    for name in (seen, os.path.join(feedback, "nextpass.in")):
        with open(name, "w") as file:
            file.write(f"find {words[0]}\n")
    sys.exit(42)
with open(answer) as file:
    sys.exit(42 if file.read().split() == words else 43)
