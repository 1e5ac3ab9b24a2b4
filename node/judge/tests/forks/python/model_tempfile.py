import os, pathlib, tempfile
with tempfile.TemporaryDirectory() as folder:
    path = pathlib.Path(folder) / "a" / "b.txt"
    path.parent.mkdir()
    path.write_text("text")
    print(path.read_text(), [p.name for p in pathlib.Path(folder).rglob("*")])
kept = tempfile.TemporaryDirectory()
file = tempfile.NamedTemporaryFile(delete=False)
print(len(os.listdir("/tmp")), os.path.dirname(file.name), tempfile.gettempdir())
