import type { HttpSourceDefinition } from '@trunkline/dispatcher/internal';
import { silentLog, Timers } from '@trunkline/proto/internal';
import { Budget } from '../../../dispatcher/dist/sources/process/budget.js';
import { parseDocument } from '../../../dispatcher/dist/sources/process/document.js';
import { Hooks } from '../../../dispatcher/dist/sources/process/hooks.js';
import type { SourceIo } from '../../../dispatcher/dist/sources/process/io.js';
import { Client } from '../../../dispatcher/dist/sources/process/network/client.js';
import { type SourceContext, SourceStatistics } from '../../../dispatcher/dist/sources/process/source.js';
import { StoredState } from '../../../dispatcher/dist/sources/process/stored-state.js';
import { definitionOf } from './harness.js';

export const TOKEN_URL = 'http://127.0.0.1/token';
export const settled = () => new Promise(setImmediate);
export const documentOf = (value: unknown) => parseDocument(new TextEncoder().encode(JSON.stringify(value)))!;

export const sourceWith = (options: object) =>
  definitionOf({
    sources: { api: { http: 'http://127.0.0.1', budget: '100/1s', ...options } },
    services: [{ code: 1, source: { name: 'api', path: '/', every: '1s' } }],
  }).sources.api as HttpSourceDefinition;

/** The clients of one runner, on a virtual clock and in front of a scripted token endpoint. */
export class SimulatedClients {
  now = 0;
  /** The form of each token request. */
  readonly forms: Record<string, string>[] = [];
  answer: (form: Record<string, string>) => object | Promise<object> = () => ({
    access_token: `access-${this.forms.length}`,
    expires_in: 100,
  });
  private readonly clock = { now: () => this.now };
  private readonly timers = new Timers(this.clock);
  private readonly transport: SourceIo['transport'] = async ({ body }, signal) => {
    const form = Object.fromEntries(new URLSearchParams(body));
    this.forms.push(form);
    const answer = await this.answer(form);
    signal.throwIfAborted();
    async function* chunks() {
      yield new TextEncoder().encode(JSON.stringify(answer));
    }
    return { status: 'error' in answer ? 400 : 200, header: () => null, chunks: chunks() };
  };
  readonly context: SourceContext = {
    clock: this.clock,
    timers: this.timers,
    log: silentLog,
    redact: String,
    io: { transport: this.transport } as SourceIo,
  };

  open(options: object, saved: StoredState = new StoredState(), previous?: Client): Client {
    const { context } = this;
    const definition = sourceWith(options);
    return new Client(definition, {
      ...{ context, saved, previous },
      statistics: new SourceStatistics('api', context),
      budget: new Budget(this.clock, definition.budget),
    });
  }

  prepare(client: Client): ReturnType<Client['prepare']> {
    return client.prepare({ method: 'GET', url: 'http://127.0.0.1/', headers: {} }, new Hooks(this.context));
  }

  async tokenOf(client: Client): Promise<string> {
    return (await this.prepare(client)).headers.authorization!.slice('Bearer '.length);
  }

  async pass(seconds: number): Promise<void> {
    await settled();
    this.now += seconds * 1000;
    this.timers.advance();
    await settled();
  }
}
