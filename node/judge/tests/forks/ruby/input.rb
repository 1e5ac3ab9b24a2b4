#: stdin 3\nä b\nrest
p gets.to_i, $., gets.split, STDIN.read, STDIN.eof?, ARGF.filename
