//: prints exit 0
const { Worker, isMainThread, parentPort, threadId } = require('worker_threads');
if (isMainThread) new Worker(__filename).on('message', console.log).on('exit', (code) => console.log(`exit ${code}`));
else parentPort.postMessage([threadId, process.argv, Object.keys(require.cache), Object.keys(process.env).sort()]);
