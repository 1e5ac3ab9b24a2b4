import base64, csv, hashlib, io, json, pickle, re, struct, textwrap, zlib
rows = list(csv.DictReader(io.StringIO("name,age\nAda,36\nAlan,41\n")))
print(json.dumps(rows), hashlib.sha256(b"x").hexdigest(), base64.b64encode(b"abc"), struct.pack("<I", 7))
print(re.sub(r"(\w+) (\w+)", r"\2 \1", "hello world"), pickle.loads(pickle.dumps(rows)) == rows, len(zlib.compress(b"a" * 1000)))
print(textwrap.fill("The quick brown fox jumps over the lazy dog", 20))
json.loads("{bad")
