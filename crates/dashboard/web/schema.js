// Writes the types of the site's API, from its OpenAPI document. Only the type checker reads them.

import { mkdir, readFile, writeFile } from "node:fs/promises";
import { compile } from "json-schema-to-typescript";

const text = await readFile("../../../docs/reference/apps/openapi.json", "utf8");
const document = JSON.parse(text.replaceAll("#/components/schemas/", "#/$defs/"), (_, value) =>
  // A reference with a description of its own would become a second type.
  value?.$ref ? { $ref: value.$ref } : value,
);
const schema = { type: "object", $defs: document.components.schemas };
const options = { additionalProperties: false, unreachableDefinitions: true, format: false };

await mkdir("generated", { recursive: true });
await writeFile("generated/schema.d.ts", await compile(schema, "Site", options));
