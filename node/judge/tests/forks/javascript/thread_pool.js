//: prints done
const { promisify } = require('util');
(async () => {
  const key = await promisify(require('crypto').pbkdf2)('a', 'b', 10, 8, 'sha256');
  console.log(key, await promisify(require('zlib').gzip)(key), await require('fs').promises.readdir('.'));
  console.log(await WebAssembly.instantiate(Uint8Array.of(0, 0x61, 0x73, 0x6d, 1, 0, 0, 0)), '\ndone');
})();
