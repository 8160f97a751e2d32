import type { ASTNode } from '@marcbachmann/cel-js';

/** A span of the filter that was rewritten for the parser. */
interface Rewritten {
  /** Start and end offsets in the original filter. */
  readonly start: number;
  readonly end: number;
  /** Start and end offsets in the rewritten text. */
  readonly newStart: number;
  readonly newEnd: number;
}

/**
 * Matches the filter syntax that may need rewriting: string literals, and the dot that starts a number such as `.5`.
 * Also matches comments, so that their contents are left alone.
 */
const PARTS =
  /\/\/[^\n]*|(?<prefix>[bB]?[rR]?)(?<quote>"""|'''|["'])(?<content>(?:\\.|(?!\k<quote>)[^\\])*)\k<quote>|(?<point>\.(?=\d)(?<![\w)\]}"']\s*\.))/gs;

/**
 * Rewrites a filter to work around the CEL library's parser, which does not support `.5` or `br"…"`, and does not
 * encode the characters of `b"…"` as UTF-8.
 */
export class FilterSource {
  readonly text: string;
  readonly #parts: Rewritten[] = [];

  constructor(written: string) {
    let longer = 0;
    this.text = written.replace(PARTS, (part: string, ...more: unknown[]) => {
      const groups = more.at(-1) as Readonly<Record<string, string | undefined>>;
      const start = more.at(-3) as number;
      const rewritten = groups.point === undefined ? bytesLiteral(part, groups) : '0.';
      if (rewritten === part) return part;
      const newStart = start + longer;
      this.#parts.push({ start, end: start + part.length, newStart, newEnd: newStart + rewritten.length });
      longer += rewritten.length - part.length;
      return rewritten;
    });
  }

  /** Maps an offset in the rewritten `text` back to the original filter. */
  offsetOf(place: number): number {
    const before = this.#parts.findLast(({ newStart }) => newStart <= place);
    if (before === undefined) return place;
    return place < before.newEnd ? before.start : before.end + place - before.newEnd;
  }
}

/** Replaces the strings, numbers and comments of a filter with `?`, because they can contain personal data. */
export function withoutLiterals(text: string): string {
  return text.replace(PARTS, (part) => (part === '.' ? part : '?')).replace(/\b\d[\w.]*/g, '?');
}

function bytesLiteral(
  part: string,
  { prefix = '', content = '' }: Readonly<Record<string, string | undefined>>,
): string {
  if (!/^b/i.test(prefix)) return part;
  if (/r$/i.test(prefix)) return `b"${escaped(content)}"`;
  return part.replace(/\\.|\P{ASCII}+/gsu, (piece) => (piece.startsWith('\\') ? piece : escaped(piece)));
}

function escaped(text: string): string {
  return Array.from(new TextEncoder().encode(text), (byte) => `\\x${byte.toString(16).padStart(2, '0')}`).join('');
}

/** Maps an index in the value of a string literal to the corresponding offset in the parsed source text. */
export function offsetInLiteral({ input, start, end }: ASTNode, index: number): number {
  const written = input.slice(start, end);
  const [opening, prefix] = /^(r?)(?:"""|'''|["'])/i.exec(written) as unknown as [string, string];
  if (prefix !== '') return start + opening.length + index;
  const units = /\\(?:[xX]..|u.{4}|U.{8}|[0-7]{3}|.)|./gsy;
  units.lastIndex = opening.length;
  for (let left = index; left > 0;) {
    const unit = units.exec(written)?.[0] ?? '';
    // A character above U+FFFF occupies two UTF-16 code units.
    left -= /^\\U(?!0000)/.test(unit) ? 2 : 1;
  }
  return start + units.lastIndex;
}
