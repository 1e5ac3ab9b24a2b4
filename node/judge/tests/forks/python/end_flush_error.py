import sys
class Broken:
    closed = False
    def write(self, text): pass
    def flush(self): raise OSError("cannot flush")
sys.stdout = Broken()
