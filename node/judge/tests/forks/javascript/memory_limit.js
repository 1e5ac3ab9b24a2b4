//: memory_kb 131072
const kept = [];
for (;;) kept.push(Buffer.alloc(1 << 20, 1));
