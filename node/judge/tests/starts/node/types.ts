import { readFileSync } from "fs";
enum Kind { A = 1, B }
const numbers: number[] = readFileSync(0, "utf8").split("\n").filter(Boolean).map(Number);
console.log(Kind[2], numbers.reduce((a, b) => a + b, 0), __filename);
function fail(kind: Kind): never { throw new Error(`${Kind[kind]} fails`); }
fail(Kind.A);
