// Reporter for Jest, which writes TAP to descriptor 3.
const { writeFileSync } = require("node:fs");

module.exports = class {
    onRunComplete(_, { testResults: files, numTotalTests, numRuntimeErrorTestSuites }) {
        const lines = numRuntimeErrorTestSuites ? [] : [`1..${numTotalTests}`];
        for (const { fullName, status, failureMessages } of files.flatMap((file) => file.testResults)) {
            const name = fullName.replace(/[\\#]/g, "\\$&").replaceAll("\n", " ");
            // A running test cannot skip itself, so the others are marked in their files.
            lines.push(status === "failed" ? `not ok - ${name}` : `ok - ${name}${status === "passed" ? "" : " # TODO"}`);
            lines.push(...failureMessages.map((text) => text.split(/\n +at /)[0].replace(/^/gm, "# | ")));
        }
        writeFileSync(3, `${lines.join("\n")}\n`);
    }
};
