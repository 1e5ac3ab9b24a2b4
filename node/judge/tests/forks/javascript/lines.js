//: stdin 1 2\nä\n
//: prints 2 lines
const lines = [];
require('readline').createInterface({ input: process.stdin })
  .on('line', (line) => lines.push(line))
  .on('close', () => console.log(lines, `\n${lines.length} lines`));
