const fs = require('fs');
const kinds = [];
for (let fd = 3; fd < 64; fd++) {
  if (!fs.existsSync(`/proc/self/fdinfo/${fd}`)) continue;
  const flags = fs.readFileSync(`/proc/self/fdinfo/${fd}`, 'utf8').match(/flags:.*/)[0];
  kinds.push(`${fd} ${fs.readlinkSync(`/proc/self/fd/${fd}`).replace(/\d+/, '')} ${flags}`);
}
console.log(kinds.join('\n'), fs.openSync(__filename));
