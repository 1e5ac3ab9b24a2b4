try:
    import broken
except SyntaxError as error:
    print(error)
import missing.part
