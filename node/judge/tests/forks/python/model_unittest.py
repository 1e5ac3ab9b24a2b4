import io, unittest
class TestAdd(unittest.TestCase):
    def test_numbers(self):
        self.assertEqual(1 + 2, 3)
    def test_wrong(self):
        self.assertEqual(1 + 2, 4)
if __name__ == "__main__":
    stream = io.StringIO()
    program = unittest.main(exit=False, testRunner=unittest.TextTestRunner(stream))
    print(program.result, stream.getvalue().partition("Ran")[0])
    raise SystemExit(not program.result.wasSuccessful())
