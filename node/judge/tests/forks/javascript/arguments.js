//: args a ä --help
//: prints a ä --help
console.log(process.argv.slice(2).join(' '));
console.log(process.argv, process.argv0, process.execArgv, process.execPath, process.title);
process.title = 'other';
console.log(process.title, require('fs').readFileSync('/proc/self/cmdline', 'utf8').split('\0')[0]);
