//: outputs *
process.removeAllListeners('warning');
// The end of the program closes it, which removes its log.
globalThis.base = new (require('node:sqlite').DatabaseSync)('base');
base.exec('pragma journal_mode = wal; create table a(b)');
