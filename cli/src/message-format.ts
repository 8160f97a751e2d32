import { printable } from '@trunkline/proto/internal';
import { Exit, Failure } from './exit.js';
import { attributesJson, type PrintedMessage, readableBody, toJson } from './json.js';

type Text = string | Uint8Array;
type Field = (message: PrintedMessage) => Text;

interface Placeholder {
  readonly help: string;
  readonly field: Field;
}

/**
 * Placeholders of the `--output` template. They follow kcat's `-f` option where it applies, and add `%g` for the tag.
 */
const placeholders: Readonly<Record<string, Placeholder>> = {
  s: { help: 'body', field: ({ body }) => body },
  S: { help: 'length of the body in bytes', field: ({ bodyLength }) => String(bodyLength) },
  R: { help: 'length of the body as a 4-byte big-endian integer', field: ({ bodyLength }) => fourBytes(bodyLength) },
  k: { help: 'key', field: ({ key }) => key },
  K: { help: 'length of the key in bytes', field: ({ key }) => String(Buffer.byteLength(key)) },
  g: { help: 'tag', field: ({ tag }) => tag },
  h: { help: 'attributes as name=value,name=value', field: ({ attrs }) => attributesText(attrs) },
  o: { help: 'sequence', field: ({ sequence }) => String(sequence) },
  T: {
    help: 'publish time of a queue message, in ms since the Unix epoch',
    field: ({ publishedAt }) => String(publishedAt ?? -1),
  },
  t: { help: 'service code', field: ({ code }) => String(code) },
};

const escapes: Readonly<Record<string, string>> = { n: '\n', r: '\r', t: '\t', '\\': '\\' };

export const formatHelp = `  ${Object.entries(placeholders)
  .map(([letter, { help }]) => `%${letter}  ${help}`)
  .join('\n  ')}
  %%  a percent sign
  \\n \\r \\t \\\\  line feed, carriage return, tab, backslash; \\xNN and \\NNN  a byte in hex or octal, such as \\0`;

function fourBytes(value: number): Uint8Array {
  const bytes = Buffer.alloc(4);
  bytes.writeUInt32BE(value);
  return bytes;
}

function attributesText(attrs: PrintedMessage['attrs']): string {
  return Object.entries(attributesJson(attrs))
    .map(([name, value]) => `${name}=${typeof value === 'string' ? value : toJson(value)}`)
    .join(',');
}

/** Matches one token of a format: a placeholder, a hex or octal byte, an escape sequence, or literal text. */
const part = /%(?<placeholder>.?)|\\x(?<hex>[0-9a-f]{1,2})|\\(?<octal>[0-3]?[0-7]{1,2})|\\(?<letter>.?)|[^%\\]+/gisu;

/**
 * Parses an `--output` format into literal bytes and field getters. No line feed is added.
 * @param terminal Whether to escape control characters in message content.
 * @throws Failure USAGE
 */
export function parseFormat(format: string, terminal: boolean): readonly (Uint8Array | Field)[] {
  const pieces: (Uint8Array | Field)[] = [];
  let text: Uint8Array[] = [];
  const endText = () => {
    if (text.length > 0) pieces.push(Buffer.concat(text));
    text = [];
  };
  for (const { 0: whole, groups = {} } of format.matchAll(part)) {
    const { placeholder, hex, octal, letter } = groups;
    if (placeholder !== undefined && placeholder !== '%') {
      endText();
      pieces.push(fieldOf(placeholder, terminal));
    } else if (hex !== undefined) text.push(Uint8Array.of(Number.parseInt(hex, 16)));
    else if (octal !== undefined) text.push(Uint8Array.of(Number.parseInt(octal, 8)));
    else text.push(Buffer.from(placeholder ?? (letter === undefined ? whole : escaped(letter))));
  }
  endText();
  return pieces;
}

function fieldOf(letter: string, terminal: boolean): Field {
  if (!Object.hasOwn(placeholders, letter)) throw unknown(`%${letter}`);
  const { field } = placeholders[letter]!;
  if (!terminal) return field;
  if (letter === 's') return (message) => printable(readableBody(message));
  return (message) => {
    const value = field(message);
    return printable(typeof value === 'string' ? value : Buffer.from(value).toString('latin1'));
  };
}

function escaped(letter: string): string {
  const text = Object.hasOwn(escapes, letter) ? escapes[letter] : undefined;
  if (text === undefined) throw unknown(`\\${letter}`);
  return text;
}

function unknown(what: string): Failure {
  return new Failure(Exit.USAGE, `unknown sequence ${what} in --output; the valid sequences are\n${formatHelp}`);
}
