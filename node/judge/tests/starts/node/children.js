const { exec, fork, spawnSync } = require('child_process');
if (process.send) {
  process.on('message', (message) => {
    process.send([message, process.argv, process.execArgv, process.env.NODE_CHANNEL_FD]);
    process.disconnect();
  });
} else {
  const child = fork(__filename, ['child']);
  child.send({ hello: 'child' });
  child.on('message', (message) => console.log(message));
  child.on('exit', (code, signal) => {
    console.log(code, signal);
    const { status, stdout, stderr } = spawnSync(process.execPath, ['-e', 'console.log(process.argv); process.exit(3)', 'a']);
    console.log(status, String(stdout), String(stderr));
    exec('echo 1 + 1 | node -p -', (error, printed, errors) => console.log(error, printed, errors));
  });
}
