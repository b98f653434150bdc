// Writes dist, which the node embeds. It is committed, so that cargo needs no Node.js. Run by e2e/tools/console.sh.

import { appendFileSync, readFileSync, writeFileSync } from "node:fs";
import { build } from "esbuild";

/** The oldest browsers that the manual promises: those of mid-2024. */
const BROWSERS = ["chrome126", "firefox128", "safari17.5"];
const PACKAGE_DIRECTORY = /^.*node_modules\/(@[^/]+\/)?[^/]+/;

/** An npm package as a CycloneDX component, with the text of its license. @param {string} directory */
function component(directory) {
  const { name, version, license } = JSON.parse(readFileSync(`${directory}/package.json`, "utf8"));
  const content = readFileSync(`${directory}/LICENSE`, "utf8").trim();
  const purl = `pkg:npm/${name.replace("@", "%40")}@${version}`;
  const licenses = [{ license: { id: license, text: { content } } }];
  return { type: "library", "bom-ref": purl, name, version, purl, licenses };
}

const { metafile } = await build({
  entryPoints: ["src/main.js", "src/main.css"],
  outdir: "dist",
  bundle: true,
  minify: true,
  format: "esm",
  target: BROWSERS,
  metafile: true,
});

const directories = new Set(Object.keys(metafile.inputs).flatMap((path) => PACKAGE_DIRECTORY.exec(path)?.[0] ?? []));
const components = [...directories].sort().map(component);
writeFileSync("dist/components.json", `${JSON.stringify(components, null, 2)}\n`);

// Each copy of a library must come with its license, and esbuild keeps only those that are comments in the code.
for (const { name, version, licenses } of components) {
  appendFileSync("dist/main.js", `/*! ${name} ${version}\n\n${licenses[0]?.license.text.content}\n*/\n`);
}
