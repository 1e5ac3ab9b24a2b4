import sys
class Finder:
    @staticmethod
    def find_spec(name, path=None, target=None):
        if name in ("json", "json.decoder", "fractions"):
            print("search", name)
sys.meta_path.insert(0, Finder)
import json
import fractions
