import sys
sys.modules["_json"] = None
import json
print(json.scanner.c_make_scanner)
