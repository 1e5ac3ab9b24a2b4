// Guard of unit_tester.sh. Records the tester's name if it runs to its end, or the source that calls process.exit.
const { realpathSync, writeFileSync } = require("node:fs");
const { fileURLToPath } = require("node:url");
const { promiseHooks } = require("node:v8");

/** Number of the first promises that are examined, which is slow. That of the tester's main function is among them. */
const MAX_EXAMINED = 1000;
const { QUORUN_ENDED, QUORUN_TESTER } = process.env;
const tester = realpathSync(QUORUN_TESTER);
const exit = process.exit.bind(process);
/** What the tester still waits for. Node exits with 0 if the submission never settles a promise. */
const awaited = new Set();
let examined = 0;
let hasThrown = false;

/** Returns the source that has led to the call of a function. A built-in, such as `new Promise`, has none. */
function callerOf(callee) {
    const { prepareStackTrace } = Error;
    const trace = {};
    // At the position 0, a module with `await` gets a promise that never settles.
    const isCall = (frame) => frame.getFunctionName() !== "then" && (frame.getPosition() > 0 || !frame.getFileName());
    Error.prepareStackTrace = (_, frames) => frames.find(isCall)?.getFileName() ?? "";
    Error.captureStackTrace(trace, callee);
    const name = trace.stack;
    Error.prepareStackTrace = prepareStackTrace;
    return name.startsWith("file:") ? fileURLToPath(name) : name;
}

promiseHooks.onInit(function examine(promise) {
    if (examined++ < MAX_EXAMINED && callerOf(examine) === tester) awaited.add(promise);
});
promiseHooks.onSettled((promise) => awaited.delete(promise));

// A handler of the submission can swallow the exception.
process.on("uncaughtExceptionMonitor", () => (hasThrown = true));
process.on("beforeExit", () => writeFileSync(QUORUN_ENDED, hasThrown || awaited.size > 0 ? "" : tester));
process.exit = function recordingExit(...code) {
    writeFileSync(QUORUN_ENDED, callerOf(recordingExit));
    exit(...code);
};
