// Loads the test files that are its arguments for Node's runner. It is also a reporter for Jest, which writes TAP to descriptor 3.
const { execFileSync } = require("node:child_process");
const { writeFileSync } = require("node:fs");
const { pathToFileURL } = require("node:url");

async function load(files) {
    for (const file of files) {
        const script = file.replace(/\.ts$/, ".cjs");
        if (script !== file) {
            execFileSync("esbuild", [file, "--bundle", "--platform=node", "--log-level=error", `--outfile=${script}`]);
        }
        await import(pathToFileURL(script));
    }
}

if (require.main === module) {
    load(process.argv.splice(2)).catch((error) => {
        console.error(error);
        process.exit(1);
    });
}

module.exports = class {
    onRunComplete(_, { testResults: files, numTotalTests, numRuntimeErrorTestSuites }) {
        const lines = numRuntimeErrorTestSuites ? [] : [`1..${numTotalTests}`];
        for (const { fullName, status, failureMessages } of files.flatMap((file) => file.testResults)) {
            const name = fullName.replace(/[\\#]/g, "\\$&").replaceAll("\n", " ");
            lines.push(status === "failed" ? `not ok - ${name}` : `ok - ${name}${status === "passed" ? "" : " # SKIP"}`);
            lines.push(...failureMessages.map((text) => text.split(/\n +at /)[0].replace(/^/gm, "# | ")));
        }
        writeFileSync(3, `${lines.join("\n")}\n`);
    }
};
