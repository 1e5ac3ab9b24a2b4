import sys
print('x')
sys.stdout.close()
