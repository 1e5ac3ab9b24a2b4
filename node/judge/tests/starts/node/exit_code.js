process.on('beforeExit', () => console.log('before', process.exitCode));
process.on('exit', (code) => console.log('exit', code));
process.exitCode = 7;
