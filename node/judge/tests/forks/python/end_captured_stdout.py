import io, sys
print("seen")
sys.stdout = io.StringIO()
print("captured")
sys.__stdout__.write("written past it")
sys.stdin = None
