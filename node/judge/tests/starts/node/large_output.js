for (let i = 0; i < 3000; i++) process.stdout.write(`${i} ${'x'.repeat(40)}\n`);
process.stderr.write('done\n');
// An exit before that loses what the pipe has no room for.
process.stdout.write('', () => process.exit(4));
