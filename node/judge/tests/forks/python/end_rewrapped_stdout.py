import io, sys
print("one")
sys.stdout = io.TextIOWrapper(sys.stdout.detach(), encoding="latin-1")
print("\u00e4", ascii(sys.stdout.encoding))
