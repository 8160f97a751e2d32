import { Pattern } from '../../../filters/pattern.js';
import { PatternError } from '../../../filters/pattern-parser.js';
import { AmqpError } from '../../codec/reply.js';

const EXCEPT = '^(?!';

/**
 * A pattern for names, found anywhere in them. Patterns take time that is linear in the length of a name, and have nothing that
 * looks ahead. What policies look ahead for are names that begin otherwise, as in `^(?!amq\.).*`: that is a pattern of its own.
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
      // the exception is for one of several choices only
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

/** Where a character stands that is in no group which begins behind `from`; -1: nowhere. */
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
    throw new AmqpError('PRECONDITION_FAILED', `the pattern ${JSON.stringify(whole)} cannot be used: ${error.message}`);
  }
}
