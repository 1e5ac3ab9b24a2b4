function fail(depth) {
  if (depth === 0) throw new RangeError('too deep', { cause: new Error('why') });
  fail(depth - 1);
}
process.on('exit', (code) => console.log('exit', code));
setTimeout(() => fail(3), 1);
