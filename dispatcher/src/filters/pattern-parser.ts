/** Sorted, disjoint code point ranges: [first, last, first, last, …]. */
export type CharRanges = readonly number[];

export type Assertion = 'textStart' | 'textEnd' | 'lineStart' | 'lineEnd' | 'wordBoundary' | 'noWordBoundary';

export type PatternNode =
  | { readonly kind: 'set'; readonly ranges: CharRanges }
  | { readonly kind: 'assert'; readonly assertion: Assertion }
  | { readonly kind: 'lookaround'; readonly item: PatternNode; readonly isAhead: boolean; readonly isNegated: boolean }
  | { readonly kind: 'sequence' | 'either'; readonly items: readonly PatternNode[] }
  | { readonly kind: 'repeat'; readonly item: PatternNode; readonly min: number; readonly max: number };

/** Extends the RE2 syntax with lookaround, and with other character classes. */
export interface Dialect {
  /** Reads the escape at the start of `text`, or returns undefined to read it as RE2 does. */
  escape(text: string): { readonly ranges: CharRanges; readonly length: number } | undefined;
}

export class PatternError extends Error {
  constructor(
    reason: string,
    /** 0-based position of the error in the pattern, in UTF-16 code units. */
    readonly offset: number,
  ) {
    super(reason);
  }
}

/** @limit Pattern in a filter or schema | {count} characters | The filter or configuration is invalid. */
export const MAX_PATTERN = 1000;
const MAX_REPEAT = 1000;
const MAX_GROUPS = 100;
const LAST_CODE_POINT = 0x10ffff;
const NEWLINE = 10;

export const WORD: CharRanges = [48, 57, 65, 90, 95, 95, 97, 122];
const DIGIT: CharRanges = [48, 57];
const SPACE: CharRanges = [9, 10, 12, 13, 32, 32];
const POSIX: Readonly<Record<string, CharRanges>> = {
  alnum: [48, 57, 65, 90, 97, 122],
  alpha: [65, 90, 97, 122],
  ascii: [0, 127],
  blank: [9, 9, 32, 32],
  cntrl: [0, 31, 127, 127],
  digit: DIGIT,
  graph: [33, 126],
  lower: [97, 122],
  print: [32, 126],
  punct: [33, 47, 58, 64, 91, 96, 123, 126],
  space: [9, 13, 32, 32],
  upper: [65, 90],
  word: WORD,
  xdigit: [48, 57, 65, 70, 97, 102],
};
const PERL: Readonly<Record<string, CharRanges>> = {
  d: DIGIT,
  D: invert(DIGIT),
  w: WORD,
  W: invert(WORD),
  s: SPACE,
  S: invert(SPACE),
};
const CONTROL: Readonly<Record<string, number>> = { a: 7, f: 12, n: 10, r: 13, t: 9, v: 11 };
const ASSERTIONS: Readonly<Record<string, Assertion>> = {
  A: 'textStart',
  z: 'textEnd',
  b: 'wordBoundary',
  B: 'noWordBoundary',
};
const ANY: CharRanges = [0, LAST_CODE_POINT];
const ANY_BUT_NEWLINE: CharRanges = [0, 9, 11, LAST_CODE_POINT];

/** @throws PatternError */
export function parsePattern(pattern: string, dialect?: Dialect): PatternNode {
  if (pattern.length > MAX_PATTERN) {
    throw new PatternError(`the pattern is longer than ${MAX_PATTERN} characters`, MAX_PATTERN);
  }
  return new Parser(pattern, dialect).parse();
}

interface Flags {
  readonly ignoreCase: boolean;
  readonly multiline: boolean;
  readonly dotAll: boolean;
}

/** Parser for the subset of RE2 syntax that filters support. */
class Parser {
  #at = 0;
  #groups = 0;
  #flags: Flags = { ignoreCase: false, multiline: false, dotAll: false };
  readonly #text: string;
  readonly #dialect: Dialect | undefined;

  constructor(text: string, dialect: Dialect | undefined) {
    this.#text = text;
    this.#dialect = dialect;
  }

  parse(): PatternNode {
    const node = this.#either();
    if (this.#at < this.#text.length) throw this.#error('unmatched )');
    return node;
  }

  #error(reason: string, offset = this.#at): PatternError {
    return new PatternError(reason, offset);
  }

  #peek(): string {
    return this.#text.charAt(this.#at);
  }

  #take(expected: string): boolean {
    if (!this.#text.startsWith(expected, this.#at)) return false;
    this.#at += expected.length;
    return true;
  }

  #codePoint(): number {
    const value = this.#text.codePointAt(this.#at)!;
    this.#at += value > 0xffff ? 2 : 1;
    return value;
  }

  #either(): PatternNode {
    const items = [this.#sequence()];
    while (this.#take('|')) items.push(this.#sequence());
    return items.length === 1 ? items[0]! : { kind: 'either', items };
  }

  #sequence(): PatternNode {
    const items: PatternNode[] = [];
    while (this.#at < this.#text.length && this.#peek() !== '|' && this.#peek() !== ')') {
      const start = this.#at;
      const item = this.#take('\\Q') ? this.#quoted(items) : this.#atom();
      if (item !== undefined) items.push(this.#quantified(item, start));
    }
    return { kind: 'sequence', items };
  }

  /**
   * Parses literal text from `\Q` to `\E` or the end of the pattern. Returns the last character separately, because a
   * following quantifier repeats only that character.
   */
  #quoted(items: PatternNode[]): PatternNode | undefined {
    const end = this.#text.indexOf('\\E', this.#at);
    const stop = end < 0 ? this.#text.length : end;
    let last: PatternNode | undefined;
    while (this.#at < stop) {
      if (last !== undefined) items.push(last);
      const value = this.#codePoint();
      last = this.#set([value, value]);
    }
    this.#take('\\E');
    return last;
  }

  #quantified(item: PatternNode, start: number): PatternNode {
    const range = this.#quantifier();
    if (range === undefined) return item;
    this.#take('?'); // Lazy and greedy quantifiers match the same strings.
    const next = this.#at;
    if ('*+?'.includes(this.#peek() || ' ') || this.#quantifier() !== undefined) {
      throw this.#error('a repetition cannot be repeated without a group', next);
    }
    if (range.min > range.max) throw this.#error('the minimum of the repetition is greater than its maximum', start);
    return { kind: 'repeat', item, ...range };
  }

  #quantifier(): { min: number; max: number } | undefined {
    if (this.#take('*')) return { min: 0, max: Infinity };
    if (this.#take('+')) return { min: 1, max: Infinity };
    if (this.#take('?')) return { min: 0, max: 1 };
    const braces = /^\{(\d+)(,?)(\d*)\}/.exec(this.#text.slice(this.#at, this.#at + 20));
    if (braces === null) return undefined;
    const [all, first, comma, last] = braces as unknown as [string, string, string, string];
    if (comma === '' && last !== '') return undefined;
    const min = Number(first);
    const max = comma === '' ? min : last === '' ? Infinity : Number(last);
    if (min > MAX_REPEAT || (max !== Infinity && max > MAX_REPEAT)) {
      throw this.#error(`the maximum repetition count is ${MAX_REPEAT}`);
    }
    this.#at += all.length;
    return { min, max };
  }

  #atom(): PatternNode | undefined {
    const start = this.#at;
    switch (this.#peek()) {
      case '(':
        return this.#group();
      case '[':
        return this.#set(this.#bracketed());
      case '.':
        this.#at++;
        return { kind: 'set', ranges: this.#flags.dotAll ? ANY : ANY_BUT_NEWLINE };
      case '^':
        this.#at++;
        return { kind: 'assert', assertion: this.#flags.multiline ? 'lineStart' : 'textStart' };
      case '$':
        this.#at++;
        return { kind: 'assert', assertion: this.#flags.multiline ? 'lineEnd' : 'textEnd' };
      case '*':
      case '+':
      case '?':
        throw this.#error('nothing to repeat', start);
      case '\\': {
        const assertion = ASSERTIONS[this.#text.charAt(start + 1)];
        if (assertion !== undefined) {
          this.#at += 2;
          return { kind: 'assert', assertion };
        }
        return this.#set(this.#escape());
      }
      default: {
        const value = this.#codePoint();
        return this.#set([value, value]);
      }
    }
  }

  #set(ranges: CharRanges): PatternNode {
    return { kind: 'set', ranges: this.#flags.ignoreCase ? foldCase(ranges) : ranges };
  }

  #group(): PatternNode | undefined {
    const start = this.#at++;
    const outer = this.#flags;
    const lookaround = ['?=', '?!', '?<=', '?<!'].find((opening) => this.#take(opening));
    if (lookaround !== undefined) {
      if (this.#dialect === undefined) throw this.#error('lookaround is not supported', start);
    } else if (this.#take('?')) {
      const name = /^P?<[A-Za-z_]\w*>/.exec(this.#text.slice(this.#at));
      if (name !== null) this.#at += name[0].length;
      else if (this.#readFlags(start)) return undefined;
    }
    if (++this.#groups > MAX_GROUPS) throw this.#error(`the pattern has more than ${MAX_GROUPS} groups`, start);
    const node = this.#either();
    if (!this.#take(')')) throw this.#error('the group is not closed', start);
    this.#flags = outer;
    if (lookaround === undefined) return node;
    return { kind: 'lookaround', item: node, isAhead: !lookaround.includes('<'), isNegated: lookaround.endsWith('!') };
  }

  /**
   * Parses inline flags. Returns true for `(?i)`, which applies to the rest of the enclosing group, and false for
   * `(?i:…)`, which starts a new group. The `U` (lazy) flag is ignored because it does not affect whether a string
   * matches.
   */
  #readFlags(start: number): boolean {
    const found = /^([imsU]*)(?:-([imsU]+))?([:)])/.exec(this.#text.slice(this.#at));
    if (found === null || found[0] === ')') throw this.#error('unknown group type or flag', start);
    const [all, on, off = '', end] = found as unknown as [string, string, string | undefined, string];
    const flag = (letter: string, before: boolean) => (off.includes(letter) ? false : on.includes(letter) || before);
    const { ignoreCase, multiline, dotAll } = this.#flags;
    this.#flags = { ignoreCase: flag('i', ignoreCase), multiline: flag('m', multiline), dotAll: flag('s', dotAll) };
    this.#at += all.length;
    return end === ')';
  }

  #escape(): CharRanges {
    const special = this.#dialect?.escape(this.#text.slice(this.#at));
    if (special !== undefined) {
      this.#at += special.length;
      return special.ranges;
    }
    const start = this.#at++;
    if (this.#at >= this.#text.length) throw this.#error('trailing \\ at the end of the pattern', start);
    const letter = this.#peek();
    const octal = /^(?:0[0-7]{0,2}|[1-7][0-7]{1,2})/.exec(this.#text.slice(this.#at, this.#at + 3));
    if (octal !== null) {
      this.#at += octal[0].length;
      const value = Number.parseInt(octal[0], 8);
      return [value, value];
    }
    if (/[1-9]/.test(letter)) throw this.#error('backreferences are not supported', start);
    if (letter === 'C') throw this.#error('\\C is not supported: patterns match characters, not bytes', start);
    const perl = PERL[letter];
    const control = CONTROL[letter];
    if (perl !== undefined || control !== undefined) {
      this.#at++;
      return perl ?? [control!, control!];
    }
    if (letter === 'x') {
      const hex = /^x(?:([0-9a-fA-F]{2})|\{([0-9a-fA-F]{1,6})\})/.exec(this.#text.slice(this.#at, this.#at + 9));
      const value = Number.parseInt(hex?.[1] ?? hex?.[2] ?? '', 16);
      if (hex === null || value > LAST_CODE_POINT)
        throw this.#error('\\x must be followed by two hexadecimal digits or {…}', start);
      this.#at += hex[0].length;
      return [value, value];
    }
    if (/[0-9A-Za-z]/.test(letter)) throw this.#error(`\\${letter} is not supported`, start);
    const value = this.#codePoint();
    return [value, value];
  }

  #bracketed(): CharRanges {
    const start = this.#at++;
    const negated = this.#take('^');
    const ranges: number[] = [];
    for (let first = true; first || this.#peek() !== ']'; first = false) {
      if (this.#at >= this.#text.length) throw this.#error('the character class is not closed', start);
      ranges.push(...this.#setItem());
    }
    this.#at++;
    const all = normalize(this.#flags.ignoreCase ? foldCase(ranges) : ranges);
    return negated ? invert(all) : all;
  }

  #setItem(): CharRanges {
    const start = this.#at;
    const posix = /^\[:(\^?)(\w+):\]/.exec(this.#text.slice(this.#at, this.#at + 12));
    if (posix !== null) {
      const known = Object.hasOwn(POSIX, posix[2]!) ? POSIX[posix[2]!] : undefined;
      if (known === undefined) throw this.#error(`unknown character class ${posix[0]}`, start);
      this.#at += posix[0].length;
      return posix[1] === '' ? known : invert(known);
    }
    const low = this.#setCharacter();
    if (this.#peek() !== '-' || this.#text.charAt(this.#at + 1) === ']' || this.#at + 1 >= this.#text.length)
      return low;
    this.#at++;
    const high = this.#setCharacter();
    if (low.length !== 2 || low[0] !== low[1] || high.length !== 2 || high[0] !== high[1] || low[0]! > high[0]!) {
      throw this.#error('invalid character range', start);
    }
    return [low[0]!, high[0]!];
  }

  #setCharacter(): CharRanges {
    if (this.#peek() === '\\') return this.#escape();
    const value = this.#codePoint();
    return [value, value];
  }
}

/** Extends character ranges to include both cases of each ASCII letter. */
function foldCase(ranges: CharRanges): CharRanges {
  const folded = [...ranges];
  for (let i = 0; i < ranges.length; i += 2) {
    for (const [from, to, shift] of [
      [65, 90, 32],
      [97, 122, -32],
    ] as const) {
      const low = Math.max(ranges[i]!, from);
      const high = Math.min(ranges[i + 1]!, to);
      if (low <= high) folded.push(low + shift, high + shift);
    }
  }
  return normalize(folded);
}

function normalize(ranges: CharRanges): CharRanges {
  const pairs: [number, number][] = [];
  for (let i = 0; i < ranges.length; i += 2) pairs.push([ranges[i]!, ranges[i + 1]!]);
  pairs.sort((a, b) => a[0] - b[0]);
  const result: number[] = [];
  for (const [low, high] of pairs) {
    const last = result.length - 1;
    if (last > 0 && low <= result[last]! + 1) result[last] = Math.max(result[last]!, high);
    else result.push(low, high);
  }
  return result;
}

export function invert(ranges: CharRanges): CharRanges {
  const result: number[] = [];
  let next = 0;
  for (let i = 0; i < ranges.length; i += 2) {
    if (ranges[i]! > next) result.push(next, ranges[i]! - 1);
    next = ranges[i + 1]! + 1;
  }
  if (next <= LAST_CODE_POINT) result.push(next, LAST_CODE_POINT);
  return result;
}

export const NEWLINE_RANGE: CharRanges = [NEWLINE, NEWLINE];
