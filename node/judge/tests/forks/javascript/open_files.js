//: open_files 40
const fs = require('fs');
let last;
try { for (;;) last = fs.openSync('/dev/null'); } catch (error) { fs.writeSync(1, `${last} ${error.code}`); }
