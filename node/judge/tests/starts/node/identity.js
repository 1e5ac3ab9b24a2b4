const path = require('path');
console.log(__filename, __dirname, require.main === module, module.id, module.filename, module.paths);
console.log(process.argv, process.execArgv, path.basename(process.argv0), path.basename(process.title), process.cwd());
console.log(Object.keys(process.env).sort(), process.versions, process.release, process.features);
console.log(require.resolve('fs'), Object.keys(require.cache), require('module').builtinModules.length);
console.log(process.pid > 0, process.ppid > 0, process.uptime() < 60, process.stdin.isTTY, process.stdout.isTTY);
