//: open_files 20
require('fs').writeSync(1, 'started');
