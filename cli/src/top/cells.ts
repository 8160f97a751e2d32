import { printable } from '@trunkline/proto/internal';

/** Characters that occupy two terminal cells: East Asian wide characters and emoji. */
const WIDE =
  /[\u1100-\u115f\u2e80-\ua4cf\uac00-\ud7a3\uf900-\ufaff\ufe30-\ufe6f\uff00-\uff60\uffe0-\uffe6]|\p{Emoji_Presentation}/u;
const segmenter = new Intl.Segmenter('en', { granularity: 'grapheme' });

const isAscii = (text: string): boolean => /^[\x20-\x7e]*$/.test(text);

/**
 * Pads or truncates text to exactly `width` terminal cells. Truncated text ends with `~`. Control characters are
 * escaped.
 */
export function fit(text: string, width: number, right = false): string {
  const safe = printable(text);
  if (isAscii(safe)) {
    if (safe.length > width) return width < 1 ? '' : `${safe.slice(0, width - 1)}~`;
    return right ? safe.padStart(width) : safe.padEnd(width);
  }
  let cut = '';
  let used = 0;
  let room = '';
  let roomUsed = 0;
  for (const { segment } of segmenter.segment(safe)) {
    const cells = WIDE.test(segment) ? 2 : 1;
    if (used + cells > width) return width < 1 ? '' : `${room}~${' '.repeat(width - roomUsed - 1)}`;
    cut += segment;
    used += cells;
    if (used <= width - 1) {
      room = cut;
      roomUsed = used;
    }
  }
  const fill = ' '.repeat(width - used);
  return right ? fill + cut : cut + fill;
}

/** Wraps text at word boundaries. The last of `maxLines` lines takes all remaining words and may exceed `width`. */
export function wrap(text: string, width: number, maxLines: number): string[] {
  const lines: string[] = [];
  for (const word of printable(text).split(' ')) {
    const last = lines.at(-1);
    if (last !== undefined && (last.length + 1 + word.length <= width || lines.length === maxLines)) {
      lines[lines.length - 1] = `${last} ${word}`;
    } else lines.push(word);
  }
  return lines;
}
