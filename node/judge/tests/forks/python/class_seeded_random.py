import operator, random
random.seed(42)
numbers = random.sample(range(100), 10)
print(numbers, random.random(), random.choice("abc"), random.gauss(0, 1))
people = [("Ada", 36), ("Alan", 41), ("Grace", 85)]
print(sorted(people, key=operator.itemgetter(1), reverse=True), max(people, key=lambda person: len(person[0])))
random.shuffle(numbers)
print(numbers)
