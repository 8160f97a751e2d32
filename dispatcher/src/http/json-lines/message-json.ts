import { type DataMessage, markedJson, writeJson } from '@trunkline/proto/internal';

/** Serializes a value as JSON, preserving integers above 2^53. */
export function toJson(value: unknown): string {
  return writeJson(value) ?? 'null';
}

export function attributesJson(attrs: DataMessage['attrs']): object {
  return Object.fromEntries(Object.entries(attrs).map(([name, value]) => [name, markedJson(value)]));
}

/**
 * Returns true if the value is an object whose only field is `name`. Such objects, for example `{"base64": …}`,
 * represent values that JSON has no type for.
 */
export function isMarked<Name extends string>(value: unknown, name: Name): value is Record<Name, unknown> {
  return typeof value === 'object' && value !== null && name in value && Object.keys(value).length === 1;
}

/** A service response or a queue message. Only queue messages have `deliveries`. */
export type PrintedMessage = DataMessage & {
  readonly snapshot?: boolean;
  readonly removed?: boolean;
  readonly deliveries?: number;
  readonly redelivered?: boolean;
  readonly publishedAt?: number | undefined;
  readonly id?: string | undefined;
};

/**
 * Formats a message as one line of JSON.
 * @throws TrunklineError META_INVALID
 */
export function messageJson(message: PrintedMessage): string {
  const { deliveries, code, sequence, generation, snapshot = false, publishedAt, id, tag, key } = message;
  const attrs = attributesJson(message.attrs);
  const redelivered = message.redelivered || undefined;
  const contentType = message.contentType || undefined;
  const removed = message.removed || undefined;
  const place = { deliveries, redelivered, code, sequence, generation, snapshot, removed };
  const fields = { ...place, publishedAt, id, tag, key, attrs, contentType };
  const text = bodyText(message);
  if (text === undefined) return withBody(fields, toJson({ base64: Buffer.from(message.body).toString('base64') }));
  const json = message.isJson ? jsonLine(text) : undefined;
  return json === undefined ? withBody(fields, JSON.stringify(text)) : withJsonBody(fields, json);
}

function withBody(fields: object, body: string): string {
  return `${toJson(fields).slice(0, -1)},"body":${body}}`;
}

/**
 * Formats message fields and a JSON body as one line. Adds `"json": true` if a reader could mistake the body for plain
 * text or base64-encoded bytes.
 */
export function withJsonBody(fields: object, json: string): string {
  const body: unknown = /^["{]/.test(json) ? JSON.parse(json) : undefined;
  return withBody(typeof body === 'string' || isMarked(body, 'base64') ? { ...fields, json: true } : fields, json);
}

/** Returns the body as a string, or undefined if the body is not valid UTF-8. */
export function bodyText(message: DataMessage): string | undefined {
  try {
    return message.text();
  } catch {
    return undefined;
  }
}

/**
 * Joins a JSON text into one line without reformatting its numbers. Returns undefined if the text is not valid JSON.
 */
export function jsonLine(text: string): string | undefined {
  try {
    JSON.parse(text);
  } catch {
    return undefined;
  }
  // Replacing line breaks is safe, because valid JSON has raw line breaks only between tokens, never inside strings.
  return text.trim().replaceAll(/[\r\n]+/g, ' ');
}

/** Returns the source text of a top-level field of a JSON object. The input must be valid JSON. */
export function fieldText(object: string, name: string): string | undefined {
  let found: string | undefined;
  eachField(object, (member, start, end) => {
    if (member === name) found = object.slice(start, end).trim();
  });
  return found;
}

/** Visits the top-level fields of a valid JSON object, with the range of each value and the whitespace around it. */
export function eachField(object: string, visit: (name: string, start: number, end: number) => void): void {
  let member: string | undefined;
  let depth = 0;
  let start = 0;
  for (let at = 0; at < object.length; at++) {
    const char = object[at]!;
    if (char === '"') {
      const end = endOfString(object, at);
      // In a JSON object, the first string of each top-level field is the field's name.
      if (depth === 1 && member === undefined) member = unescaped(object.slice(at + 1, end));
      at = end;
    } else if (char === '{' || char === '[') depth++;
    else if (depth === 1 && char === ':') start = at + 1;
    else if (depth === 1 && (char === ',' || char === '}')) {
      if (member !== undefined) visit(member, start, at);
      member = undefined;
    }
    if (char === '}' || char === ']') depth--;
  }
}

const unescaped = (text: string): string => (text.includes('\\') ? JSON.parse(`"${text}"`) : text);

/** Returns the index of the closing quote of the JSON string that starts at `start`. */
function endOfString(json: string, start: number): number {
  let end = json.indexOf('"', start + 1);
  for (;;) {
    let slashes = 0;
    while (json[end - 1 - slashes] === '\\') slashes++;
    if (slashes % 2 === 0) return end;
    end = json.indexOf('"', end + 1);
  }
}
