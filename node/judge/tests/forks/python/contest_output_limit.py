#: output_kb 1
while True:
    print("x" * 1000)
