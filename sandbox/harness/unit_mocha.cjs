// Runs the test files that are its arguments with Mocha, and writes TAP to descriptor 3.
const { writeFileSync } = require("node:fs");
const { Mocha } = require("mocha");

const begun = Number(process.env.QUORUN_BEGUN);
/** Tests without a result, in their order. */
const pending = [];
/** Tests that their own files skip, and those that have run with their failures. */
const marked = new Set();
const ended = new Map();
/** Latest failure of a hook, after which Mocha passes over tests. */
let cause = "it has not run";

const print = (line) => writeFileSync(3, `${line}\n`);
const title = (test) => test.titlePath().join(".").replace(/[\\#]/g, "\\$&").replaceAll("\n", " ");
const isWithin = (own, suite) => Boolean(own) && (own === suite || isWithin(own.parent, suite));

/** Reports the tests before the first wanted one, which then begins. A test's hooks are a part of it. */
function advance(isWanted) {
    while (pending.length > 0 && !isWanted(pending[0])) {
        const test = pending.shift();
        const failure = ended.get(test) ?? (test.isPending() ? "skipped" : cause);
        if (marked.has(test)) print(`ok - ${title(test)} # TODO`);
        else if (!failure) print(`ok - ${title(test)}`);
        else print(`not ok - ${title(test)}\n${failure.slice(0, 2000).replace(/^/gm, "# | ")}`);
        if (pending.length > 0) print(`# begin: ${title(pending[0])}`);
    }
}

function Reporter(runner) {
    runner.on("suite", (suite) => suite.total() > 0 && advance((test) => isWithin(test, suite)));
    runner.on("test", (test) => advance((own) => own === (test.retriedTest() ?? test)));
    runner.on("pass", (test) => ended.set(test.retriedTest() ?? test, ""));
    runner.on("fail", (own, error) => {
        const message = String(error?.message || error);
        if (own.type === "test") return void ended.set(own.retriedTest() ?? own, message);
        cause = `${own.title}: ${message}`;
        if (pending.length > 0 && !ended.get(pending[0])) ended.set(pending[0], cause);
    });
}

async function main(files) {
    // The supervisor limits the time of each test, and does not count waiting for a processor.
    const mocha = new Mocha({ reporter: Reporter, timeout: 0 });
    files.forEach((file) => mocha.addFile(file));
    await mocha.loadFilesAsync();
    if (mocha.suite.hasOnly()) mocha.suite.filterOnly();
    mocha.suite.eachTest((test) => pending.push(test));
    for (const test of pending) {
        if (test.isPending()) marked.add(test);
        if (begun === 0) print(`# test: ${title(test)}`);
    }
    for (const test of pending.splice(0, begun)) test.parent.tests.splice(test.parent.tests.indexOf(test), 1);
    if (pending.length > 0) {
        print(`# begin: ${title(pending[0])}`);
        await new Promise((resolve) => mocha.lazyLoadFiles(true).run(resolve));
    }
    advance(() => false);
    print("# end");
}

main(process.argv.splice(2)).then(
    () => process.exit(0),
    (error) => {
        console.error(error);
        process.exit(1);
    },
);
