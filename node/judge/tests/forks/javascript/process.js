//: prints true true
const fs = require('fs');
const read = (name) => fs.readFileSync(`/proc/self/${name}`, 'utf8');
console.log(process.pid === Number(fs.readlinkSync('/proc/self')), process.getuid() > 9999);
console.log(Object.getOwnPropertyDescriptor(process, 'pid').writable, process.ppid, process.umask(), fs.readdirSync('.'), fs.readdirSync('/tmp'));
console.log(read('cmdline'), read('environ'), read('limits'), read('oom_score_adj'));
// Each thread has the rights of the job.
const fields = /^(Groups|Cap...|NoNewPrivs|Seccomp\w*|SigIgn|SigCgt):.*/gm;
const threads = fs.readdirSync('/proc/self/task').map((task) => {
  const status = read(`task/${task}/status`);
  return status.match(fields) + status.match(/^[UG]id:.*/gm).join().replaceAll(process.getuid(), 'own');
});
console.log(threads.sort().join('\n'));
