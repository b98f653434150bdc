// The names of the file formats. Only the node reads and writes them.

export const EXPORTED = {
  json: "JSON",
  jsonl: "JSON Lines",
  yaml: "YAML",
  env: ".env",
  properties: ".properties",
  consul: "Consul export",
};

/** @type {Record<string, string>} */
export const IMPORTED = { ...EXPORTED, toml: "TOML", csv: "CSV", etcd: "etcd JSON" };
