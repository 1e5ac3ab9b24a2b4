print('of the program')
