print("not the library's")
