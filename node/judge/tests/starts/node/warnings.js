process.emitWarning('mind the gap', 'GapWarning', 'GAP01');
new Buffer(1);
require('punycode');
process.on('warning', ({ name, code }) => console.log(name, code));
