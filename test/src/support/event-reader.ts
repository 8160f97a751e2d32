import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { get, type IncomingMessage } from 'node:http';
import { get as getSecure } from 'node:https';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { repository } from './command.js';
import { until } from './wait.js';

/** The self-signed certificate that a reader trusts. */
export const CERTIFICATE = join(repository, 'test/fixtures/tls/one.pem');
export const SSE = { accept: 'text/event-stream' };

export interface ServerEvent {
  readonly name: string;
  readonly data: string;
}

/** Reads a streaming HTTP response, and parses it as Server-Sent Events or NDJSON on demand. */
export class EventReader {
  text = '';
  ended = false;

  private constructor(readonly response: IncomingMessage) {
    response.on('error', () => {});
    response.setEncoding('utf8').on('data', (part: string) => {
      this.text += part;
    });
    response.once('close', () => {
      this.ended = true;
    });
  }

  static async open(t: TestContext, url: string, headers: Readonly<Record<string, string>> = SSE) {
    const request = url.startsWith('https:')
      ? getSecure(url, { headers, agent: false, ca: readFileSync(CERTIFICATE), servername: 'localhost' })
      : get(url, { headers, agent: false });
    t.after(() => request.on('error', () => {}).destroy());
    const [response] = (await once(request, 'response')) as [IncomingMessage];
    request.on('error', () => {});
    return new EventReader(response);
  }

  /** The fields of each complete block, as an `EventSource` splits them. */
  private get blocks(): (readonly [name: string, value: string])[][] {
    const blocks = this.text.replace(/\r\n?/g, '\n').split('\n\n').slice(0, -1);
    const fieldOf = (line: string) => /^([^:]*):? ?(.*)$/s.exec(line)!.slice(1) as [string, string];
    return blocks.map((block) => block.split('\n').map(fieldOf));
  }

  get events(): ServerEvent[] {
    return this.blocks.flatMap((fields) => {
      const data = fields.filter(([name]) => name === 'data').map(([, value]) => value);
      const name = fields.find(([field]) => field === 'event')?.[1] ?? 'message';
      return data.length === 0 ? [] : [{ name, data: data.join('\n') }];
    });
  }

  get lastId(): string {
    return this.blocks.flat().findLast(([name]) => name === 'id')?.[1] ?? '';
  }

  get messages(): string[] {
    return this.events.filter(({ name }) => name === 'message').map(({ data }) => data);
  }

  /** Returns the parsed data of the events with a name. */
  named(wanted: string): Record<string, unknown>[] {
    return this.events.filter(({ name }) => name === wanted).map(({ data }) => JSON.parse(data));
  }

  get lines(): Record<string, unknown>[] {
    const lines = this.text.split('\n').slice(0, -1);
    return lines.map((line) => JSON.parse(line));
  }

  async received(text: string): Promise<this> {
    await until(() => this.text.includes(text), `the stream contains ${text}`, 30_000);
    return this;
  }

  async closed(): Promise<this> {
    await until(() => this.ended, 'the response has ended', 30_000);
    return this;
  }
}
