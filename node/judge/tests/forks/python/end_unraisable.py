class Bad:
    def __del__(self):
        raise ValueError("in a destructor")
bad = Bad()
Bad()
print("end")
