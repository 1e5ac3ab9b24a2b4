class Noisy:
    def __init__(self, name):
        self.name = name
        print("create", name)
    def __del__(self):
        print("destroy", self.name)
a = Noisy("a")
b = Noisy("b")
b.me = b
_c = Noisy("c")
Noisy("temporary")
del a
print("end of program")
