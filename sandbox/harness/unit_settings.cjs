// What the harnesses of Mocha and Jest need to read the configuration of the tests, and never that of the submission.
const { readFileSync } = require("node:fs");
const { resolve } = require("node:path");

const testFiles = readFileSync(`${__dirname}/test_files`, "utf8").split("\n").filter(Boolean);

/** Returns the path of the test file whose name matches, if there is one. */
exports.find = (pattern) => testFiles.filter((name) => pattern.test(name)).map((name) => resolve(name))[0];

/** Notes so far. Jest reads its configuration twice. */
const noted = new Set();

exports.note = (text) => {
    if (process.env.QUORUN_BEGUN === "0" && !noted.has(text)) console.error(`quorun: ${text}`);
    noted.add(text);
};

/** Returns whether one of these names is a module. Tests often run without one that their configuration names. */
exports.isPresent = (...names) => {
    for (const name of names.flatMap((own) => [own, resolve(own)])) {
        try {
            return Boolean(require.resolve(name, { paths: [process.cwd()] }));
        } catch (error) {
            if (error.code !== "MODULE_NOT_FOUND") return true;
        }
    }
    exports.note(`the tests run without ${names[0]}; send it among the test files, or install it where they run`);
    return false;
};

/** Returns the test files that the configuration selects. Its patterns may be for other directories, and then the scripts run. */
exports.select = (scripts, isSelected, isIgnored) => {
    const usual = scripts.map((name) => resolve(name));
    const matching = testFiles.map((name) => resolve(name)).filter((path) => /\.[cm]?[jt]sx?$/.test(path) && isSelected(path));
    const selected = (matching.length > 0 ? matching : usual).filter((path) => !isIgnored(path));
    for (const path of usual) {
        if (!selected.includes(path)) exports.note(`by the configuration, ${path} has no tests`);
    }
    return selected;
};
