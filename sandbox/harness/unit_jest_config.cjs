// Configuration for Jest: that of the language, then that among the test files, and then what the report needs.
const { execFileSync } = require("node:child_process");
const { existsSync, readFileSync } = require("node:fs");
const { resolve } = require("node:path");
const { globsToMatcher } = require("jest-util");
const { find, isPresent, note, select } = require("./unit_settings.cjs");

/** Options that would end the run early, reorder it, or replace its report. */
const OVERRULED = /^(bail|collectCoverage|coverage.*|notify|projects|randomize|runner|testResultsProcessor|testSequencer|watch.*)$/;

async function load(path) {
    if (path.endsWith(".json")) return require(path);
    if (path.endsWith(".ts")) {
        execFileSync("esbuild", [path, "--format=cjs", "--log-level=error", `--outfile=${path}.cjs`]);
        return load(`${path}.cjs`);
    }
    const exported = require(path);
    const config = exported.default ?? exported;
    return typeof config === "function" ? config() : config;
}

async function configOfTests() {
    const file = find(/^jest\.config\.([cm]?js|ts|json)$/);
    const manifest = find(/^package\.json$/);
    try {
        return file ? await load(file) : manifest && require(manifest).jest;
    } catch (error) {
        note(`the tests run without ${file ?? manifest}: ${error.message}`);
    }
}

/** Returns options with which Babel reads only the configuration among the test files. */
function babelOptions() {
    const options = { babelrc: false, configFile: find(/^(babel\.config|\.babelrc)(\.(c?js|json))?$/) ?? false };
    try {
        if (options.configFile) require("@babel/core").loadPartialConfig(options);
        return options;
    } catch (error) {
        note(`the tests run without ${options.configFile}: ${error.message.split("\n")[0]}`);
        return { ...options, configFile: false };
    }
}

/** Returns the transformers of the tests, and behind them those of the language. */
function transformers(own, base, expand) {
    const entries = (config) => Object.entries(config.transform ?? {}).map(([pattern, value]) => [pattern, ...[value].flat()]);
    const usual = entries(base).find(([, name]) => name === "babel-jest")?.[2];
    const babel = babelOptions();
    const transform = {};
    for (const [pattern, name, options] of [...entries(own), ...entries(base), ["\\.[jt]sx?$", "babel-jest"]]) {
        if (name.includes("babel-jest")) transform[pattern] ??= ["babel-jest", { ...usual, ...options, ...babel }];
        else if (isPresent(expand(name))) transform[pattern] ??= [name, options ?? {}];
    }
    return transform;
}

function removeMissingModules(config, expand) {
    for (const key of ["setupFiles", "setupFilesAfterEnv", "snapshotSerializers"]) {
        config[key] &&= config[key].filter((name) => isPresent(expand(name)));
    }
    for (const key of ["globalSetup", "globalTeardown", "preset", "resolver", "testEnvironment"]) {
        const name = expand(config[key] ?? "");
        const fullName = { preset: `${name}/jest-preset`, testEnvironment: `jest-environment-${name}` }[key];
        if (name && !isPresent(fullName ?? name, name)) delete config[key];
    }
}

module.exports = async () => {
    const base = process.env.QUORUN_JEST_CONFIG ? await load(resolve(process.env.QUORUN_JEST_CONFIG)) : {};
    const own = (await configOfTests()) ?? {};
    const rootDir = resolve(own.rootDir && existsSync(own.rootDir) ? own.rootDir : ".");
    const expand = (text) => text.replace("<rootDir>", rootDir);

    const entries = Object.entries({ ...base, ...own }).filter(([key]) => !OVERRULED.test(key));
    const { testMatch = [], testRegex = [], testPathIgnorePatterns = [], ...config } = Object.fromEntries(entries);
    removeMissingModules(config, expand);

    const matches = (patterns, path) => [patterns].flat().some((pattern) => new RegExp(expand(pattern)).test(path));
    const files = select(
        readFileSync(`${__dirname}/scripts`, "utf8").split("\n").filter(Boolean),
        (path) => globsToMatcher(testMatch.map(expand))(path) || matches(testRegex, path),
        (path) => matches(testPathIgnorePatterns, path),
    );
    return {
        ...config,
        rootDir,
        roots: [process.cwd()],
        transform: transformers(own, base, expand),
        testRegex: `^(${files.map((path) => path.replace(/[^\w/]/g, "\\$&")).join("|")})$`,
        testRunner: `${__dirname}/unit_jest_runner.cjs`,
        reporters: ["default", `${__dirname}/unit_jest.cjs`],
    };
};
