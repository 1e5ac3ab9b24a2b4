import json, sys
print(json.loads('1'), sys.modules['re'].__file__)
