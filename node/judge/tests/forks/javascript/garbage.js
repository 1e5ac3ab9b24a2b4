//: prints 100000
let kept = [];
for (let n = 0; n < 2e6; n++) kept[n % 1e5] = { n, text: `n${n}` };
const depth = (n) => n && 1 + depth(n - 1);
console.log(kept.length, `\n${depth(100000)}`);
try { depth(Infinity); } catch (error) { console.log(error.name); }
