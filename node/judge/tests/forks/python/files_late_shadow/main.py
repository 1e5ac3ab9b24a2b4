import importlib, os, sys
os.mkdir("lib")
open("lib/random.py", "w").write("print('from lib')\n")
sys.path.insert(0, "lib")
try:
    import tempfile
except ImportError as error:
    print(error)
open("calendar.py", "w").write("month = None\n")
importlib.invalidate_caches()
import calendar
print(calendar.month)
