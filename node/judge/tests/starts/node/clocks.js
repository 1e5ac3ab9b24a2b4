const { performance } = require('perf_hooks');
const near = (a, b) => Math.abs(a - b) < 30000;
console.log(near(performance.timeOrigin, Date.now()), performance.now() < 30000, near(performance.timeOrigin + performance.now(), Date.now()));
const milestones = performance.nodeTiming;
console.log(milestones.nodeStart >= 0, milestones.nodeStart <= milestones.bootstrapComplete, milestones.loopStart);
const before = process.hrtime.bigint();
setTimeout(() => console.log(process.hrtime.bigint() - before > 10000000n), 20);
