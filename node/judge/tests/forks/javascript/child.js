//: prints exit 0
const { fork, execSync } = require('child_process');
if (process.argv[2]) {
  process.send([process.argv, process.execArgv, Object.keys(process.env).sort()]);
} else {
  console.log(String(execSync('ls /proc/self/fd; grep Sig[BI] /proc/self/status')));
  fork(__filename, ['x']).on('message', console.log).on('close', (code) => console.log(`exit ${code}`));
}
