// Bundles the page into dist/, or into the directory given as the argument.

import fs from "node:fs";
import path from "node:path";
import { build } from "esbuild";

/** The licences that a bundled package may have. deny.toml allows them too. */
const ALLOWED_LICENSES = ["MIT"];

const directory = process.argv[2] ?? "dist";

/** Leaves an unchanged file alone, because cargo relinks isopod when one is touched. */
function write(name, content) {
  const file = path.join(directory, name);
  if (!fs.existsSync(file) || fs.readFileSync(file, "utf8") !== content) {
    fs.writeFileSync(file, content);
  }
}

function licenseNotice(root) {
  const { name, version, license } = JSON.parse(fs.readFileSync(`${root}/package.json`, "utf8"));
  if (!ALLOWED_LICENSES.includes(license)) {
    throw new Error(`${name} has the licence ${license}, which may not be bundled`);
  }
  return `${name} ${version} (${license})\n\n${fs.readFileSync(`${root}/LICENSE`, "utf8").trim()}\n`;
}

const { outputFiles, metafile } = await build({
  entryPoints: { app: "src/main.tsx" },
  outdir: directory,
  bundle: true,
  minify: true,
  format: "esm",
  target: "es2022",
  metafile: true,
  write: false,
});

fs.mkdirSync(directory, { recursive: true });
for (const file of outputFiles) write(path.basename(file.path), file.text);
for (const name of ["index.html", "icon.svg"]) write(name, fs.readFileSync(`src/${name}`, "utf8"));

const roots = Object.keys(metafile.inputs).flatMap(
  (input) => input.match(/^node_modules\/(?:@[^/]+\/)?[^/]+/) ?? [],
);
const notices = [...new Set(roots)].sort().map(licenseNotice);
write("licenses.txt", ["isopod's dashboard includes this software.\n", ...notices].join("\n\n"));
