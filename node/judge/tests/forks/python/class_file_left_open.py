#: outputs notes.txt
f = open("notes.txt", "w")
f.write("first line\n")
g = open("notes.txt")
print("written:", repr(g.read()))
f.write("second line\n")
