const fs = require('fs');
console.log(Object.entries(process.env).sort(), Object.keys(process), process._preload_modules, process.cwd(), process.exitCode);
console.log(Object.keys(require.cache), module.paths, module.id, module.parent, require.main === module, __filename);
console.log(Object.getOwnPropertyDescriptor(module.constructor, 'runMain'), Object.getOwnPropertyNames(globalThis).sort());
console.log(process.eventNames(), process.getActiveResourcesInfo(), RegExp.lastMatch, console.count(), new Error('here').stack);
console.log(process.stdout.constructor.name, process.stdin.constructor.name, process.stdin.readableFlowing);
console.log(require('v8').getHeapStatistics().heap_size_limit, require('os').userInfo().uid === process.getuid());
