import fs, { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import greeting, { twice } from './helper.mjs';
import { greet } from './helper.cjs';

console.log(import.meta.url, import.meta.filename, typeof require, typeof __filename, this);
console.log(greeting, twice(2), greet('import'), fs.readFileSync === readFileSync);
const { default: data } = await import('./data.json', { with: { type: 'json' } });
console.log(data, createRequire(import.meta.url)('./data.json'));
await import('./missing.mjs');
