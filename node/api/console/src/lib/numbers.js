// Arithmetic for lists and axes.

/**
 * Limits a value to a range. `min` wins if the range is empty.
 * @param {number} value
 * @param {number} min
 * @param {number} max
 */
export const clamp = (value, min, max) => Math.max(min, Math.min(value, max));

/** @template T @param {T[]} items @param {(item: T) => number | undefined} amount */
export const sum = (items, amount) => items.reduce((total, item) => total + (amount(item) ?? 0), 0);

/**
 * The numbers from `start` to just before `end`.
 * @param {number} start
 * @param {number} end
 */
export const range = (start, end) => Array.from({ length: end - start }, (_, at) => start + at);

/** Rounds up to 1, 2 or 5 times a power of ten. @param {number} value */
export function roundUp(value) {
  if (value <= 0) return 1;
  const power = 10 ** Math.floor(Math.log10(value));
  return power * ([1, 2, 5].find((step) => step * power >= value) ?? 10);
}
