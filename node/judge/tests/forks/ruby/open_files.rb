#: open_files 32
files = []
loop { files << File.open(__FILE__) } rescue p $!, files.size
