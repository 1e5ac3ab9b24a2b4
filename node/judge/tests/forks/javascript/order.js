//: prints timer
setImmediate(() => { console.log('immediate'); setTimeout(() => console.log('timer'), 20); });
process.nextTick(() => console.log('tick'));
Promise.resolve().then(() => console.log('then'));
