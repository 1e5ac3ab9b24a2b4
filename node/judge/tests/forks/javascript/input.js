//: stdin one\ntwo
//: prints two
console.log(require('fs').readFileSync('/dev/stdin', 'utf8'));
