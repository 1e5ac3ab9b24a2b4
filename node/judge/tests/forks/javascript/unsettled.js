import 'fs';
await new Promise(() => {});
