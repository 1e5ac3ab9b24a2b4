//: prints SIGUSR2
process.on('SIGUSR2', (name) => { console.log(name); process.exit(4); });
process.kill(process.pid, 'SIGUSR2');
setTimeout(() => {}, 60000);
