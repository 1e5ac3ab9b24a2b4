//: terminal yes
console.log([process.stdin.isTTY, process.stdout.columns, 'coloured']);
