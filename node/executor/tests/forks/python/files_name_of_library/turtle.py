import turtle
print('started')
