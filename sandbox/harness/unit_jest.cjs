// Reporter for Jest, which ends the report of unit_jest_runner.cjs if all files have run.
const { writeFileSync } = require("node:fs");

module.exports = class {
    onRunComplete(_, { numRuntimeErrorTestSuites }) {
        if (!numRuntimeErrorTestSuites) writeFileSync(3, "# end\n");
    }
};
