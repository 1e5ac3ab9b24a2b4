import pathlib
folder = pathlib.Path(__file__).parent
print(folder, (folder / "data" / "words.txt").read_text().split(), open("data/words.txt").readline())
