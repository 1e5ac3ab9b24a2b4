#: args --count 3 --name Ada file.txt
import argparse, sys
parser = argparse.ArgumentParser(description="Greets.")
parser.add_argument("path")
parser.add_argument("--count", type=int, default=1)
parser.add_argument("--name", required=True)
print(parser.parse_args(), sys.argv)
parser.parse_args(["--count", "x"])
