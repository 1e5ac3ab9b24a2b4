x = 1
import sys
import helper, pack.part
print(list(sys.path_importer_cache)[-4:], helper.__file__)
helper.fail()
