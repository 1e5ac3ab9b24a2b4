//: processes 12
const children = [];
while (children.length < 20 && children.at(-1)?.pid !== 0) {
  const child = require('child_process').spawn('sleep', ['60']).on('error', () => {});
  if (!child.pid) break;
  children.push(child);
}
console.log(children.length);
process.exit();
