import importlib, importlib.util, json, sys
first = json
del sys.modules["json"]
import json
print(first is json, importlib.reload(json) is json, first.loads("1"))
sys.modules["csv"] = sys
import csv
print(csv is sys, importlib.util.find_spec("decimal").name, importlib.import_module("decimal").Decimal(1))
sys.modules["random"] = None
import random
