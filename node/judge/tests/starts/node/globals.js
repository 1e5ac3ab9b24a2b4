const describe = (object) => Object.getOwnPropertyNames(object).sort().map((name) => {
  const { get, writable, enumerable, configurable, value } = Object.getOwnPropertyDescriptor(object, name);
  return [name, typeof value, !!get, writable, enumerable, configurable].join(' ');
});
console.log(describe(globalThis), describe(process), describe(console), describe(Error), describe(Symbol));
console.log(typeof fetch, typeof WebSocket, typeof crypto.subtle, structuredClone(new Map([[1, 2]])), Error.stackTraceLimit);
console.log(new Intl.NumberFormat('de').format(1234567.8), new Date(0).toLocaleString('en', { timeZone: 'Asia/Tokyo' }));
