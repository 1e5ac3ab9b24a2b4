//: prints 19999
for (let n = 0; n < 20000; n++) console.log(String(n));
process.exit(4);
