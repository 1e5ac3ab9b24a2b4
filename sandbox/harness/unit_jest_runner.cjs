// Test runner for Jest, which writes TAP to descriptor 3, and passes over the tests that an earlier process has run.
const { writeFileSync } = require("node:fs");
const circus = require("jest-circus/runner");

const earlier = Number(process.env.QUORUN_BEGUN);
/** Number of the tests that have begun, in all files. */
let count = 0;

const print = (line) => writeFileSync(3, `${line}\n`);
const names = ({ name, parent }) => (parent ? [...names(parent), name] : []);

function report({ name: event, test }) {
    if (!["test_start", "test_done", "test_skip", "test_todo"].includes(event)) return;
    if (event === "test_start" && ++count <= earlier) test.mode = "skip";
    if (count <= earlier) return;
    const name = names(test).join(" ").replace(/[\\#]/g, "\\$&").replaceAll("\n", " ");
    if (event === "test_start") print(`# begin: ${name}`);
    // A running test cannot skip itself, so these are marked in their files.
    else if (event !== "test_done") print(`ok - ${name} # TODO`);
    else print(`${test.errors.length > 0 ? "not " : ""}ok - ${name}`);
    for (const [error] of event === "test_done" ? test.errors.map((own) => [own].flat()) : []) {
        print(String(error?.message ?? error).slice(0, 2000).replace(/^/gm, "# | "));
    }
}

// The configuration and each test file can choose the environment, which gets the events.
module.exports = (globalConfig, config, environment, ...rest) => {
    const handle = environment.handleTestEvent?.bind(environment);
    environment.handleTestEvent = (event, state) => {
        report(event);
        return handle?.(event, state);
    };
    return (circus.default ?? circus)(globalConfig, config, environment, ...rest);
};
