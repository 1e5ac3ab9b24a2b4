def add(a, b) = a + b
add(1, nil)
