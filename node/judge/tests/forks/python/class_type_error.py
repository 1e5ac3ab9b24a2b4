age = 17
print("In ten years you are " + age + 10)
