class Small:
    __slots__ = ()
    def __del__(self):
        print("destroyed")
small = Small()
print("end")
