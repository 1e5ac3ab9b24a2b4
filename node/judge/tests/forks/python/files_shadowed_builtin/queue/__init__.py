Queue = 'mine'
