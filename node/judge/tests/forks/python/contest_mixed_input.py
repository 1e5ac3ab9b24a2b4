#: stdin a\nb\nc\nd
import sys
print(input("prompt> "))
print(sys.stdin.readline(), end="")
print(next(sys.stdin), end="")
print(sys.stdin.seekable(), sys.stdin.seek(0), sys.stdin.read())
