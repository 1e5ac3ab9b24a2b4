// Guard of unit_tester.sh. Records the tester's name if it runs to its end, or the source that calls process.exit.
const { writeFileSync } = require("node:fs");
const { fileURLToPath } = require("node:url");

const { QUORUN_ENDED, QUORUN_TESTER } = process.env;
const exit = process.exit.bind(process);

process.on("beforeExit", () => writeFileSync(QUORUN_ENDED, QUORUN_TESTER));
process.exit = (...code) => {
    Error.prepareStackTrace = (_, frames) => frames[1]?.getFileName() ?? "";
    const caller = new Error().stack;
    writeFileSync(QUORUN_ENDED, caller.startsWith("file:") ? fileURLToPath(caller) : caller);
    exit(...code);
};
