// Makes Node a template (`zygote` in languages.toml), together with native/node.c.
//
// NODE_OPTIONS has Node load this at the end of its start, before it looks for the program. Nothing of it stays. Worker
// threads of the program load it again, and have nothing to wait for.
'use strict';

const ROUNDS = 20;

// Loads and runs the code of the usual input and output once for all programs. It must not touch the process's own streams,
// whose kinds differ between programs, draw random numbers, or start the pool of threads.
function warm() {
  const { Console } = require('console');
  const fs = require('fs');
  const readline = require('readline');
  const { Readable, Writable } = require('stream');
  require('net');
  void fs.ReadStream;

  const stdout = new Writable({ decodeStrings: false, write: (text, encoding, done) => done() });
  // To choose colours, a console looks at the process's stderr.
  const output = new Console({ stdout, colorMode: false });
  for (let round = 0; round < ROUNDS; round++) {
    const input = new Readable({ read() {} });
    readline.createInterface({ input }).on('line', (line) => {
      output.log(line);
      output.log(...line.split(' ').map(Number));
    });
    input.push('1 2\n3 4\n');
    input.push(null);
    const file = fs.openSync('/dev/null');
    fs.readFileSync(file).toString();
    fs.readFileSync(file, 'utf8');
    fs.closeSync(file);
    process._tickCallback();
  }
}

// Checks that Math.random() gets a new seed. Then uses V8's threads, the pool of threads, a timer and a signal, and so each
// of the descriptors.
async function prove(countSeeds) {
  const seeds = countSeeds();
  Math.random();
  if (countSeeds() === seeds) return;

  await WebAssembly.compile(Uint8Array.of(0, 0x61, 0x73, 0x6d, 1, 0, 0, 0));
  await require('fs').promises.stat('/');
  await require('timers/promises').setTimeout(1);
  process.on('SIGUSR2', () => process.reallyExit(0));
  process.kill(process.pid, 'SIGUSR2');
  setInterval(() => {}, 1000);
}

// Node has already chosen its main module, and passes that to Module.runMain.
function replaceMain(main) {
  const Module = module.constructor;
  const property = Object.getOwnPropertyDescriptor(Module, 'runMain');
  Object.defineProperty(Module, 'runMain', {
    get() {
      Object.defineProperty(Module, 'runMain', property);
      return main;
    },
  });
}

function serve() {
  const addon = { exports: {} };
  process.dlopen(addon, `${__dirname}/node.so`);
  warm();

  const [pid, name, ...args] = addon.exports.serve();
  Object.defineProperty(process, 'pid', { value: pid });
  if (name === undefined) {
    process.exitCode = 1;
    return replaceMain(() => prove(addon.exports.countSeeds));
  }
  const path = require('path').resolve(name);
  process.argv.splice(1, 1, path, ...args);
  // A bound function adds no frame to the program's stack.
  replaceMain(module.constructor.runMain.bind(module.constructor, path));
}

delete require.cache[__filename];
process._preload_modules.length = 0;
if (process.env.QUORUN_TEMPLATE) serve();
