// Loaded into the Node programs of jobs. It gives the host's Node what that of the standard image has.
"use strict";
const fs = require("fs");
delete require.cache[__filename];

/** Node queues the output that a pipe has no room for, and process.exit() then drops it. */
function blockOnOutput(name) {
    const property = Object.getOwnPropertyDescriptor(process, name);
    // Node makes each stream at its first use.
    const get = () => {
        Object.defineProperty(process, name, property);
        process[name]._handle?.setBlocking?.(true);
        return process[name];
    };
    Object.defineProperty(process, name, { ...property, get });
}

function hasModuleSyntax(code) {
    if (!/\b(import|export|await)\b/.test(code)) return false;
    try {
        require("vm").compileFunction(code.replace(/^#!/, "//"));
        return false;
    } catch (error) {
        return /import statement|import\.meta|token 'export'/.test(error.message) || /\bawait\b/.test(code);
    }
}

/** Older versions run a program as an ES module only if its name says so. */
function detectModule() {
    const load = require.extensions[".js"];
    require.extensions[".js"] = (module, path) => {
        require.extensions[".js"] = load;
        const copy = path.replace(/\.js$/, ".mjs");
        if (module.id !== "." || fs.existsSync(copy) || !hasModuleSyntax(fs.readFileSync(path, "utf8"))) return load(module, path);
        fs.copyFileSync(path, copy, fs.constants.COPYFILE_EXCL);
        process.on("exit", () => fs.rmSync(copy, { force: true }));
        import(require("url").pathToFileURL(copy));
    };
}

// In a dialogue, both sides could wait for room in their pipes.
if (fs.fstatSync(0).isFile()) ["stdout", "stderr"].forEach(blockOnOutput);
if (!process.features.require_module) detectModule();
