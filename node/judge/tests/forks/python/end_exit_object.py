class Failure:
    def __str__(self):
        return "an object"
raise SystemExit(Failure())
