const { Worker, isMainThread, parentPort, threadId, workerData } = require('worker_threads');
if (isMainThread) {
  const worker = new Worker(__filename, { workerData: { n: 20 }, argv: ['x'] });
  worker.on('message', (message) => console.log(threadId, message));
  worker.on('exit', (code) => {
    console.log('ended', code);
    // Without a listener, Node prints its own stack too, which differs if the worker has exited by then.
    new Worker('throw new TypeError("in a worker")', { eval: true }).on('error', console.error);
  });
} else {
  const fibonacci = (n) => (n < 2 ? n : fibonacci(n - 1) + fibonacci(n - 2));
  parentPort.postMessage([threadId, fibonacci(workerData.n), process.argv, process.execArgv, typeof fetch]);
}
