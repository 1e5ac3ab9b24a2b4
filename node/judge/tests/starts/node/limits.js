const v8 = require('v8');
const { heap_size_limit } = v8.getHeapStatistics();
console.log(heap_size_limit, require('buffer').constants.MAX_LENGTH);
let depth = 0;
const recurse = () => { depth++; recurse(); };
try { recurse(); } catch (error) { console.log(error.name, Math.round(Math.log2(depth))); }
const kept = [];
for (let i = 0; i < 100; i++) kept.push(new Array(100000).fill(i));
console.log(kept.length);
