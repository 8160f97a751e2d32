/** Names of special keys, by their terminal input sequence. Other keys are represented by their character. */
const named: Readonly<Record<string, string>> = {
  '\x1b[A': 'up',
  '\x1bOA': 'up',
  '\x1b[B': 'down',
  '\x1bOB': 'down',
  '\x1b[5~': 'pageUp',
  '\x1b[6~': 'pageDown',
  '\x1b[H': 'home',
  '\x1bOH': 'home',
  '\x1b[1~': 'home',
  '\x1b[F': 'end',
  '\x1bOF': 'end',
  '\x1b[4~': 'end',
  '\x1b': 'escape',
  '\r': 'enter',
  '\n': 'enter',
  '\x7f': 'backspace',
  '\b': 'backspace',
  '\x03': 'interrupt',
  '\x04': 'interrupt',
  '\x15': 'clear',
  '\x1a': 'suspend',
};

const ESCAPE = '\x1b';
/** Matches one key press: an escape sequence or a single character. */
const KEY = new RegExp(`${ESCAPE}\\[[0-9;?]*[ -/]*[@-~]|${ESCAPE}O.|[^]`, 'gu');

/**
 * Splits terminal input into keys, since a slow connection can deliver several at once. Unknown control keys are
 * dropped.
 */
export function keysOf(input: string): string[] {
  return [...input.matchAll(KEY)].map(([key]) => named[key] ?? key).filter((key) => !/^\p{Cc}/u.test(key));
}
