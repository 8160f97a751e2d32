import { readJson } from '@trunkline/proto/internal';
import { AmqpError } from '../../codec/reply.js';

/** Runs an iterator to completion, optionally yielding to the event loop between items. */
export type Pace = (items: Iterator<unknown>) => Promise<void>;

export const atOnce: Pace = async (items) => {
  while (items.next().done !== true);
};

const encoder = new TextEncoder();

/**
 * Incrementally parses a JSON object whose fields are long lists, so that a large definitions file does not block the
 * event loop. Each iteration of `read` parses one list entry. When `read` finishes, `result` holds the whole object.
 */
export class DefinitionsReader {
  readonly result: Record<string, unknown> = Object.create(null);
  private at = 0;

  constructor(private readonly text: string) {}

  /** @throws AmqpError PRECONDITION_FAILED */
  *read(): Generator<undefined> {
    this.skipSpace();
    this.expect('{');
    if (this.takes('}')) return;
    do {
      const name = String(this.value());
      this.expect(':');
      if (this.takes('[')) yield* this.list(name);
      else this.result[name] = this.value();
    } while (this.takes(','));
    this.expect('}');
    if (this.at < this.text.length) throw this.fault();
  }

  private *list(name: string): Generator<undefined> {
    const entries: unknown[] = [];
    this.result[name] = entries;
    if (this.takes(']')) return;
    do {
      entries.push(this.value());
      yield;
    } while (this.takes(','));
    this.expect(']');
  }

  private value(): unknown {
    const start = this.at;
    this.skipValue();
    const text = this.text.slice(start, this.at);
    try {
      return readJson(encoder.encode(text), text);
    } catch {
      this.at = start;
      throw this.fault();
    } finally {
      this.skipSpace();
    }
  }

  /** Advances to the delimiter that ends the current value. The value itself is validated when it is parsed. */
  private skipValue(): void {
    const { text } = this;
    let depth = 0;
    for (; this.at < text.length; this.at++) {
      const char = text[this.at];
      if (char === '"') this.skipText();
      else if (char === '{' || char === '[') depth++;
      else if (char === '}' || char === ']') {
        if (depth === 0) return;
        depth--;
      } else if (depth === 0 && (char === ',' || char === ':')) return;
    }
  }

  /** Advances to the closing quote of a string. */
  private skipText(): void {
    const { text } = this;
    for (this.at++; this.at < text.length && text[this.at] !== '"'; this.at++) if (text[this.at] === '\\') this.at++;
  }

  private skipSpace(): void {
    while (' \n\r\t\ufeff'.includes(this.text[this.at] ?? '-')) this.at++;
  }

  private takes(char: string): boolean {
    if (this.text[this.at] !== char) return false;
    this.at++;
    this.skipSpace();
    return true;
  }

  private expect(char: string): void {
    if (!this.takes(char)) throw this.fault();
  }

  private fault(): AmqpError {
    return new AmqpError(
      'PRECONDITION_FAILED',
      `the definitions are not a JSON object: syntax error at character ${this.at + 1}`,
    );
  }
}
