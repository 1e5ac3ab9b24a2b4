process.on('beforeExit', () => console.log('before')).on('exit', (code) => console.error('exit', code));
process.exitCode = 3;
