// Decides whether a value is meant as JSON or YAML, and so deserves a warning if it is broken.

/** @import { Key } from "./key.js" */
import { isJsonDocument, jsonFault } from "./json.js";
import { yamlFault } from "./yaml.js";

const JSON_START = /^\s*(\[\s*)?[[{]\s*"/;
const YAML_START = /^(---|(- +)?[\w.-]+:)(\s|$)/;

/** One line like "note: hello" is more likely plain text. @param {string} text */
function looksLikeYaml(text) {
  const lines = text.split("\n").filter((line) => /^\s*[^\s#]/.test(line));
  return lines.length > 1 && YAML_START.test(lines[0] ?? "");
}

/**
 * Returns a syntax check for new versions of a text. A text that was already invalid, like a template, gets no
 * warnings, unless its key names the format.
 * @param {Key} key
 * @param {string} original Empty for a new key.
 * @returns {(text: string) => { format: string, text: string } | undefined}
 */
export function syntaxCheck(key, original) {
  const isNamedYaml = /(^|[._/-])ya?ml$/i.test(key);
  const wasJson = !isNamedYaml && isJsonDocument(original);
  const resembledYaml = looksLikeYaml(original);
  const wasYaml = resembledYaml && !yamlFault(original);
  /** @param {string} format @param {string | undefined} fault @param {boolean} wasValid */
  const report = (format, fault, wasValid) =>
    fault ? { format, text: `This is ${wasValid ? "no longer" : "not"} valid ${format}: ${fault}` } : undefined;
  return (text) => {
    if (isNamedYaml || wasYaml) return report("YAML", yamlFault(text), wasYaml);
    if (wasJson || (!JSON_START.test(original) && JSON_START.test(text)))
      return report("JSON", jsonFault(text), wasJson);
    return !resembledYaml && looksLikeYaml(text) ? report("YAML", yamlFault(text), false) : undefined;
  };
}
