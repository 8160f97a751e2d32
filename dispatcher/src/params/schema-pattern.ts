import { type CharRanges, type Dialect, invert, PatternError, parsePattern } from '../filters/pattern-parser.js';
import {
  ASSERT,
  CHARACTER,
  contains,
  holds,
  LOOKAROUND,
  Program,
  Side,
  SPLIT,
  sideOf,
} from '../filters/pattern-program.js';

/** @limit Instructions of a compiled pattern in a schema | {count} | The configuration is invalid. */
const MAX_PROGRAM = 10_000;
const LAST_CODE_POINT = 0x10ffff;

/** The code points of the native character classes that patterns have used. Unicode has a finite number of them. */
const classes = new Map<string, CharRanges>();

/** @throws PatternError */
function rangesOf(name: string): CharRanges {
  const known = classes.get(name);
  if (known !== undefined) return known;
  let native: RegExp;
  try {
    native = new RegExp(name, 'u');
  } catch {
    throw new PatternError(`unknown Unicode property ${name}`, 0);
  }
  const ranges: number[] = [];
  for (let code = 0; code <= LAST_CODE_POINT; code++) {
    if (!native.test(String.fromCodePoint(code))) continue;
    if (ranges.at(-1) === code - 1) ranges[ranges.length - 1] = code;
    else ranges.push(code, code);
  }
  classes.set(name, ranges);
  return ranges;
}

/**
 * The syntax that ECMAScript, whose patterns JSON Schema uses, adds to RE2. `.` and `\s` keep their RE2 meaning, on which
 * existing schemas rely.
 */
const ecmaScript: Dialect = {
  escape(text) {
    const found = /^\\(?:[pP]\{[\w=]+\}|u(?:d[89ab]\w\w\\ud[c-f]\w\w|[\da-f]{4}|\{[\da-f]+\}))/i.exec(text)?.[0];
    if (found === undefined || found[1] === 'U') return undefined;
    const { length } = found;
    if (found[1] !== 'u') {
      const ranges = rangesOf(`\\p${found.slice(2)}`);
      return { ranges: found[1] === 'p' ? ranges : invert(ranges), length };
    }
    const units = found.match(/[^\\u{}]+/g)!.map((digits) => Number(`0x${digits}`));
    if (!units.every((unit) => unit <= LAST_CODE_POINT)) return undefined;
    const code = String.fromCodePoint(...units).codePointAt(0)!;
    return { ranges: [code, code], length };
  },
};

/** Counts work, and throws once a limit is exceeded. */
export interface Budget {
  spend(steps: number): void;
}

const sideAt = (text: string, at: number): Side =>
  at < 0 || at >= text.length ? Side.edge : sideOf(text.charCodeAt(at));

function codePointBefore(text: string, at: number): number {
  const pair = text.codePointAt(at - 2) ?? 0;
  return pair > 0xffff ? pair : text.charCodeAt(at - 1);
}

/**
 * A `pattern` of a schema, matched in linear time. Each lookaround takes one pass over the text, which records the
 * positions where it holds. Unlike the patterns of filters, it caches no states, so the work that it reports depends
 * only on the text, and every node accepts the same params.
 */
export class SchemaPattern {
  private readonly program: Program;
  /** For each instruction, the round in which it was last visited. */
  private readonly visited: Float64Array;
  private round = 0;

  /** @throws PatternError */
  constructor(readonly text: string) {
    this.program = new Program(parsePattern(text, ecmaScript), MAX_PROGRAM);
    this.visited = new Float64Array(this.program.kinds.length);
  }

  /** Whether the pattern matches anywhere in `text`. */
  test(text: string, budget: Budget): boolean {
    const tables: Uint8Array[] = [];
    const input = { text, tables, budget };
    for (const { entry, isAhead } of this.program.lookarounds) {
      const table = new Uint8Array(text.length + 1);
      this.scan(input, entry, isAhead, table);
      tables.push(table);
    }
    return this.scan(input, this.program.entry, false, undefined);
  }

  /** Marks in `ends` every position where a match ends. Without `ends`, returns whether there is a match. */
  private scan(
    { text, tables, budget }: { text: string; tables: readonly Uint8Array[]; budget: Budget },
    entry: number,
    isBackward: boolean,
    ends: Uint8Array | undefined,
  ): boolean {
    const { kinds, first, second, sets, assertions, lookarounds } = this.program;
    const { visited } = this;
    const last = isBackward ? 0 : text.length;
    let pending: number[] = [];
    let reached: number[] = [];
    for (let at = text.length - last; ;) {
      const code = at === last ? -1 : isBackward ? codePointBefore(text, at) : text.codePointAt(at)!;
      const round = ++this.round;
      let steps = 0;
      for (let here: number | undefined = entry; here !== undefined; here = pending.pop()) {
        if (visited[here] === round) continue;
        visited[here] = round;
        steps++;
        const kind = kinds[here];
        const operand = first[here]!;
        const next = second[here]!;
        if (kind === CHARACTER) {
          if (contains(sets[operand]!, code)) reached.push(next);
        } else if (kind === SPLIT) pending.push(operand, next);
        else if (kind === ASSERT) {
          if (holds(assertions[operand]!, sideAt(text, at - 1), sideAt(text, at))) pending.push(next);
        } else if (kind === LOOKAROUND) {
          if ((tables[operand]![at] === 1) !== lookarounds[operand]!.isNegated) pending.push(next);
        } else if (ends === undefined) {
          budget.spend(steps);
          return true;
        } else ends[at] = 1;
      }
      budget.spend(steps);
      if (at === last) return false;
      at += (code > 0xffff ? 2 : 1) * (isBackward ? -1 : 1);
      [pending, reached] = [reached, pending];
    }
  }
}
