#: output_kb 2
print("x" * 5000)
