const vm = require('vm');
const context = vm.createContext({ n: 1 });
vm.runInContext('n += 1; var own = typeof process;', context);
console.log(context, vm.runInNewContext('[1, 2] instanceof Array'), vm.runInThisContext('typeof process'));
const script = new vm.Script('x => x * 2', { filename: 'double.js' });
const cachedData = script.createCachedData();
const again = new vm.Script('x => x * 2', { filename: 'double.js', cachedData });
console.log(again.cachedDataRejected, again.runInThisContext()(21));
vm.runInNewContext('null.x', {}, 'inner.js');
