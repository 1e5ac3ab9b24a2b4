// Loaded into the Node programs of jobs. Node queues the output that a pipe has no room for, and process.exit() then drops it.
// So the streams block, as in the standard image. They do not in a dialogue, where both sides could wait for room.
"use strict";
delete require.cache[__filename];
if (require("fs").fstatSync(0).isFile()) {
    for (const name of ["stdout", "stderr"]) {
        const property = Object.getOwnPropertyDescriptor(process, name);
        // Node makes each stream at its first use.
        const get = () => {
            Object.defineProperty(process, name, property);
            process[name]._handle?.setBlocking?.(true);
            return process[name];
        };
        Object.defineProperty(process, name, { ...property, get });
    }
}
