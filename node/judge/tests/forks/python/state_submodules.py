import urllib, xml
for expression in "xml.etree", "urllib.request", "urllib.parse.quote('a b')":
    try:
        print(eval(expression))
    except AttributeError as error:
        print(error)
import json.tool, os.path
import concurrent.futures as futures, importlib
print(json.tool, os.path, futures, importlib.util)
