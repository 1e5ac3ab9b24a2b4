// Builds the console: bundles the sources, and writes the compressed files with their list into the
// crate. With --check, compares a fresh build with the files of the crate instead. With --serve PORT
// and a node's URL, serves the console for development, and passes everything else to that node.
import { createServer, request } from "node:http";
import { mkdir, readdir, readFile, rm, writeFile } from "node:fs/promises";
import { basename, extname, join } from "node:path";
import { gunzipSync, gzipSync } from "node:zlib";
import { build } from "esbuild";

const here = (path) => join(import.meta.dirname, path);
const ASSETS = here("../assets/");
const LIST = here("../src/files.rs");

/** Returns all files by their names, uncompressed. */
async function bundle() {
  const { outputFiles, metafile } = await build({
    absWorkingDir: import.meta.dirname,
    entryPoints: { console: "src/main.tsx", icon: "src/icon.svg" },
    outdir: "out",
    entryNames: "[name]-[hash]",
    chunkNames: "[name]-[hash]",
    bundle: true,
    splitting: true,
    minify: true,
    format: "esm",
    target: ["chrome123", "firefox121", "safari17.5"],
    loader: { ".svg": "copy" },
    legalComments: "none",
    metafile: true,
    write: false,
    logLevel: "warning",
  });
  const files = new Map(outputFiles.map(({ path, contents }) => [basename(path), contents]));
  const outputs = Object.entries(metafile.outputs);
  const script = outputs.find(([, { entryPoint }]) => entryPoint === "src/main.tsx");
  const icon = [...files.keys()].find((name) => name.startsWith("icon-"));
  const links = { script: basename(script[0]), style: basename(script[1].cssBundle), icon };
  const page = await readFile(here("index.html"), "utf8");
  const parts = [...files.keys()].filter((name) => name.endsWith(".js")).sort();
  const html = page
    .replace("{parts}", parts.join(" "))
    .replace(/\{(\w+)\}/g, (_, name) => `console/${links[name]}`);
  files.set("index.html", Buffer.from(html.replace(/\n\s*/g, "\n")));
  return files;
}

function list(names) {
  const entries = names.map((name) => `    ("${name}", include_bytes!("../assets/${name}.gz")),\n`);
  return `//! Files of the console. Written by \`npm run build\`.

/// Name and compressed content of each file.
#[rustfmt::skip]
pub(crate) const FILES: &[(&str, &[u8])] = &[
${entries.join("")}];
`;
}

async function write(files) {
  await rm(ASSETS, { recursive: true, force: true });
  await mkdir(ASSETS);
  for (const [name, content] of files) {
    await writeFile(`${ASSETS}${name}.gz`, gzipSync(content, { level: 9 }));
  }
  await writeFile(LIST, list([...files.keys()].sort()));
}

/** Names of the files that differ. The compression may differ between versions of Node. */
async function differences(files) {
  const stored = new Set((await readdir(ASSETS)).map((name) => name.replace(/\.gz$/, "")));
  const different = [...stored].filter((name) => !files.has(name));
  for (const [name, content] of files) {
    const isSame =
      stored.has(name) && gunzipSync(await readFile(`${ASSETS}${name}.gz`)).equals(content);
    if (!isSame) {
      different.push(name);
    }
  }
  return different;
}

const types = {
  ".html": "text/html",
  ".js": "text/javascript",
  ".css": "text/css",
  ".svg": "image/svg+xml",
};

function serve(port, node) {
  let files = bundle();
  const server = createServer(async (incoming, answer) => {
    const isPage = incoming.url === "/";
    if (!isPage && !incoming.url.startsWith("/console/")) {
      const request = forward(node, incoming).on("response", (response) => {
        answer.writeHead(response.statusCode, response.headers);
        response.pipe(answer);
      });
      // The console asks again when the node has started.
      request.on("error", () =>
        answer.headersSent ? answer.destroy() : answer.writeHead(502).end(),
      );
      return;
    }
    if (isPage) {
      files = bundle();
    }
    const name = isPage ? "index.html" : basename(incoming.url);
    const content = (await files).get(name);
    answer.writeHead(content ? 200 : 404, { "content-type": types[extname(name)] ?? "text/plain" });
    answer.end(content);
  });
  server.on("upgrade", (incoming, socket) => {
    const request = forward(node, incoming).on("error", () => socket.destroy());
    request.on("upgrade", (response, upstream) => {
      const headers = Object.entries(response.headers).map(([name, value]) => `${name}: ${value}`);
      socket.write(`HTTP/1.1 101 Switching Protocols\r\n${headers.join("\r\n")}\r\n\r\n`);
      socket.pipe(upstream).pipe(socket);
    });
  });
  server.listen(port, "127.0.0.1", () => console.log(`http://127.0.0.1:${port}/`));
}

function forward(node, incoming) {
  // The node only accepts pages of its own address.
  const headers = { ...incoming.headers, origin: new URL(node).origin, host: new URL(node).host };
  const options = { method: incoming.method, headers };
  return incoming.pipe(request(new URL(incoming.url, node), options));
}

const [mode, ...options] = process.argv.slice(2);
if (mode === "--serve") {
  serve(Number(options[0]), options[1]);
} else {
  const files = await bundle();
  if (mode === "--check") {
    const different = await differences(files);
    if (different.length > 0) {
      console.error(`These files are not those of a fresh build (npm run build): ${different}`);
      process.exit(1);
    }
  } else {
    await write(files);
  }
  console.log(`${files.size} files`);
}
