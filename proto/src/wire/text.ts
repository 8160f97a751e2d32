/**
 * Returns true if the string has no lone surrogates. A lone surrogate cannot be encoded as valid UTF-8.
 * @internal
 */
export function isWellFormed(value: string): boolean {
  return value.isWellFormed();
}

/**
 * Compares two strings in constant time, to prevent timing attacks on secrets.
 * @internal
 */
export function sameText(given: string, expected: string): boolean {
  let different = given.length ^ expected.length;
  for (let index = 0; index < given.length; index++) {
    different |= given.charCodeAt(index) ^ expected.charCodeAt(index % Math.max(1, expected.length));
  }
  return different === 0;
}

/** Characters that a terminal interprets: control characters and bidirectional text controls. */
const TERMINAL_CONTROLS = /[\p{Cc}\p{Bidi_Control}]/gu;

const hex = (char: string, digits: number): string => char.charCodeAt(0).toString(16).padStart(digits, '0');

/**
 * Escapes the control characters in untrusted text, except tabs, so that it is safe to print to a terminal.
 * @internal
 */
export function printable(text: string): string {
  return text.replaceAll(TERMINAL_CONTROLS, (char) => {
    if (char === '\t') return char;
    return char > '\xff' ? `\\u${hex(char, 4)}` : `\\x${hex(char, 2)}`;
  });
}

/**
 * Escapes the control characters in untrusted multi-line text, preserving line breaks.
 * @internal
 */
export function printableLines(text: string): string {
  return text.split(/\r?\n/).map(printable).join('\n');
}

/**
 * Escapes an untrusted log message and indents its continuation lines, so that they cannot be mistaken for separate
 * messages.
 * @internal
 */
export function printableMessage(text: string): string {
  return printableLines(text).replaceAll(/\n(?! {2})/g, '\n  ');
}

/**
 * Escapes the control characters in newline-delimited JSON for a terminal, without changing the JSON values.
 * @internal
 */
export function printableJson(lines: string): string {
  return lines.replaceAll(TERMINAL_CONTROLS, (char) => (char === '\t' || char === '\n' ? char : `\\u${hex(char, 4)}`));
}
