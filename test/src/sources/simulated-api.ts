import {
  type HttpServiceDefinition,
  type HttpSourceDefinition,
  parseConfiguration,
} from '@trunkline/dispatcher/internal';
import { silentLog, Timers } from '@trunkline/proto/internal';
import type { RespondOptions, Subscription } from '@trunkline/publisher';
import { HttpSource } from '../../../dispatcher/dist/sources/process/http/http-source.js';
import type { SourceIo } from '../../../dispatcher/dist/sources/process/io.js';
import { Outlet } from '../../../dispatcher/dist/sources/process/outlet.js';
import { UNLIMITED } from '../../../dispatcher/dist/sources/process/permit.js';
import type { ResultRecord } from '../../../dispatcher/dist/sources/process/result-record.js';
import { SourceError, SourceStatistics } from '../../../dispatcher/dist/sources/process/source.js';
import { StoredState } from '../../../dispatcher/dist/sources/process/stored-state.js';

/** A subscription that records what a source sends, and has credit for a given number of responses. */
export class RecordingSubscription {
  readonly events: string[] = [];
  credit = Number.POSITIVE_INFINITY;
  /** Detaches the subscription from its source. */
  leave = () => {};
  private onCredit = () => {};

  constructor(readonly params: unknown = undefined) {}

  outlet(service: object = {}, statistics?: SourceStatistics): Outlet {
    return new Outlet(this as unknown as Subscription, service as HttpServiceDefinition, statistics);
  }

  respond(body: string | undefined, { key, removed }: RespondOptions): boolean {
    if (this.credit === 0) return false;
    this.credit--;
    this.events.push(removed ? `-${key}` : `${key ? `${key}=` : ''}${body}`);
    return true;
  }

  drained(): Promise<void> {
    return new Promise((resolve) => {
      this.onCredit = resolve;
    });
  }

  async grant(credit: number): Promise<void> {
    await settled();
    this.credit = credit;
    this.onCredit();
    await settled();
  }

  stale = (reason: string) => this.events.push(`stale: ${reason}`);
  live = () => this.events.push('live');
  gap = () => this.events.push('gap');
  loaded = () => this.events.push('loaded');
  reportLoading(_isLoading: boolean, _isAssumed?: boolean): void {}

  /** Records `loaded` when a polled table becomes complete. For a list with pages, the marker follows a pass later. */
  recordAssumedState(): void {
    this.reportLoading = (_isLoading, isAssumed) => {
      if (!isAssumed) return;
      this.loaded();
      this.loaded = () => 0;
    };
  }

  end({ message } = { message: 'completed' }): void {
    this.events.push(`end: ${message}`);
    this.leave();
  }
}

/** Lets pending promise callbacks run. */
async function settled(): Promise<void> {
  await new Promise(setImmediate);
}

export interface SimulatedRequest {
  readonly at: number;
  readonly origin: string;
  readonly path: string;
  readonly etag: string | undefined;
  readonly query: URLSearchParams;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: string | undefined;
}
export type SimulatedAnswer = { status?: number; headers?: Record<string, string>; body?: string } | SourceError;

type ServiceOptions = { retry?: unknown; params?: object; contractBody?: object };

/** An HTTP source in front of a scripted API, on a virtual clock. */
export class SimulatedApi {
  now = 0;
  readonly requests: SimulatedRequest[] = [];
  readonly warnings: object[] = [];
  answer: (request: SimulatedRequest) => SimulatedAnswer = () => ({ body: '1' });
  readonly source: HttpSource;
  private readonly statistics: SourceStatistics;
  readonly results = new Map<number, ResultRecord>();
  private readonly clock = { now: () => this.now };
  private readonly timers = new Timers(this.clock);
  readonly services: readonly HttpServiceDefinition[];

  /** @param services The `source` of each service, without `name` and `path`, and optionally its `params`, `retry` and `contractBody`. */
  constructor(options: object, ...services: object[]) {
    const params = { properties: { id: { type: 'integer' } }, required: ['id'] };
    const input = {
      listen: ['tcp://127.0.0.1:0'],
      sources: { api: { http: 'http://127.0.0.1', ...options } },
      services: services.map(({ retry, params: own, contractBody: _, ...more }: ServiceOptions, at) => ({
        code: at + 1,
        params: own ?? params,
        retry,
        source: { name: 'api', path: '/{id}', ...more },
      })),
    };
    const bytes = new TextEncoder().encode(JSON.stringify(input));
    const built = parseConfiguration(bytes, { baseDirectory: '/' }).configuration.sources!;
    const definition = built.sources.api as HttpSourceDefinition;
    this.services = (built.services as HttpServiceDefinition[]).map((service, at) => {
      const { contractBody } = services[at] as { contractBody?: object };
      return { ...service, ...(contractBody && { contractBody }) };
    });
    const log = { ...silentLog, warn: (fields: object) => void this.warnings.push(fields) };
    const context = { clock: this.clock, timers: this.timers, log, redact: String };
    const transport: SourceIo['transport'] = async ({ url, headers, body }) => {
      const { origin, pathname: path, searchParams: query } = new URL(url);
      const request = { at: this.now, origin, path, query, etag: headers['if-none-match'], headers, body };
      this.requests.push(request);
      const answer = this.answer(request);
      if (answer instanceof SourceError) throw answer;
      async function* chunks(text = '') {
        yield new TextEncoder().encode(text);
      }
      return {
        status: answer.status ?? 200,
        header: (name) => answer.headers?.[name] ?? null,
        cookies: answer.headers?.['set-cookie']?.split('\n'),
        chunks: chunks(answer.body),
      };
    };
    this.statistics = new SourceStatistics('api', context);
    this.source = new HttpSource(definition, {
      context: { ...context, io: { transport } as SourceIo },
      statistics: this.statistics,
      permit: UNLIMITED,
      saved: new StoredState(),
      results: this.results,
    });
  }

  /** @param id The param `id`, or all params. */
  subscribe(id: number | object, service = 0): RecordingSubscription {
    const subscription = new RecordingSubscription(typeof id === 'object' ? id : { id });
    const definition = this.services[service]!;
    if (definition.every !== undefined) subscription.recordAssumedState();
    subscription.leave = this.source.join(definition, subscription.outlet(definition, this.statistics));
    return subscription;
  }

  invalidate(id?: number, service = 0): void {
    this.source.poller.invalidate(this.services[service]!, id === undefined ? {} : { id }, false);
  }

  /** The times of the requests for one ID, in seconds. */
  timesOf(id: number): number[] {
    return this.requests.filter(({ path }) => path === `/${id}`).map(({ at }) => Math.round(at / 1000));
  }

  async run(seconds: number): Promise<void> {
    const end = this.now + seconds * 1000;
    for (let next = this.timers.nextDeadline(); next !== undefined && next <= end; next = this.timers.nextDeadline()) {
      this.now = Math.max(this.now, next);
      this.timers.advance();
      if (this.source.figures().connections! > 0) await settled();
    }
    this.now = end;
  }
}
