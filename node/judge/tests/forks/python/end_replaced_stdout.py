#: outputs out.txt
import io, sys
print("to the terminal")
sys.stdout = open("out.txt", "w")
print("to the file")
