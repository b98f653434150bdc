// Locates a change between two texts.

/**
 * The lines from the first to the last that differ. Unlike a full diff, this takes linear time for any value.
 * @param {string} before
 * @param {string} after
 */
export function difference(before, after) {
  const [old, now] = [before.split("\n"), after.split("\n")];
  const shorter = Math.min(old.length, now.length);
  let head = 0;
  while (head < shorter && old[head] === now[head]) head++;
  let tail = 0;
  while (head + tail < shorter && old.at(-1 - tail) === now.at(-1 - tail)) tail++;
  return { line: head + 1, removed: old.slice(head, old.length - tail), added: now.slice(head, now.length - tail) };
}
