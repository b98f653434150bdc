// Shows who a caller is. A verified identity gets a badge, which no typed text can imitate.

/** @import { LabelPart } from "../lib/label.js" */
import { h } from "./dom.js";
import { icon } from "./icons.js";

/** @param {LabelPart} part */
const showPart = ({ text, isVerified }) =>
  isVerified
    ? h("bdi", { class: "identity", title: "Verified by the store" }, icon("ok", "verified"), text)
    : h("bdi", { title: "As the caller has given it; not verified" }, text);

/** @param {LabelPart[]} parts */
export const showLabel = (parts) => parts.flatMap((part, at) => (at ? [" ", showPart(part)] : [showPart(part)]));
