import { Pattern } from '../../../filters/pattern.js';
import { PatternError } from '../../../filters/pattern-parser.js';
import { AmqpError } from '../../codec/reply.js';

const EXCEPT = '^(?!';

/**
 * A regular expression that matches queue and exchange names. The linear-time regex engine does not support lookahead,
 * so a leading negative lookahead, as in `^(?!amq\.).*`, is compiled as a separate pattern that must not match.
 */
export class NamePattern {
  private readonly excluded: readonly Pattern[];
  private readonly wanted: Pattern;

  /** @throws AmqpError PRECONDITION_FAILED */
  constructor(readonly text: string) {
    const excluded: Pattern[] = [];
    let rest = text;
    while (rest.startsWith(EXCEPT)) {
      const end = find(rest, EXCEPT.length, ')');
      // Stop splitting off negative lookaheads if the pattern has a top-level `|`, because the lookahead then applies
      // to only one alternative.
      if (end < 0 || find(rest, end + 1, '|') >= 0) break;
      excluded.push(compile(`^(?:${rest.slice(EXCEPT.length, end)})`, text));
      rest = `^${rest.slice(end + 1)}`;
    }
    this.excluded = excluded;
    this.wanted = compile(rest, text);
  }

  matches(name: string): boolean {
    return this.wanted.test(name) && !this.excluded.some((pattern) => pattern.test(name));
  }
}

/**
 * Returns the index of the first `wanted` character at or after `from` that is outside nested groups and character
 * classes, or -1.
 */
function find(text: string, from: number, wanted: string): number {
  let depth = 0;
  let inSet = false;
  for (let at = from; at < text.length; at++) {
    const char = text[at];
    if (char === '\\') at++;
    else if (inSet) inSet = char !== ']';
    else if (depth === 0 && char === wanted) return at;
    else if (char === '[') inSet = true;
    else if (char === '(') depth++;
    else if (char === ')') depth--;
  }
  return -1;
}

function compile(text: string, whole: string): Pattern {
  try {
    return new Pattern(text);
  } catch (error) {
    if (!(error instanceof PatternError)) throw error;
    throw new AmqpError('PRECONDITION_FAILED', `invalid pattern ${JSON.stringify(whole)}: ${error.message}`);
  }
}
