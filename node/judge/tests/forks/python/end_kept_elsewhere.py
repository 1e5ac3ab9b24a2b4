import builtins, json, sys
class Noisy:
    def __del__(self):
        print("destroyed", len([1]))
builtins.kept = Noisy()
json.kept = Noisy()
sys.kept = Noisy()
print("end")
