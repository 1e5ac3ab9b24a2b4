const said = [];
const say = (word) => () => said.push(word);
setImmediate(() => {
  say('immediate')();
  setTimeout(say('timeout'), 1);
});
process.nextTick(say('tick'));
queueMicrotask(say('microtask'));
Promise.resolve().then(say('promise')).then(say('second promise'));
say('program')();
process.on('exit', () => console.log(said));
