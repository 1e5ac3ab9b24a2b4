def greet(name) = name.upcasee
greet("x")
