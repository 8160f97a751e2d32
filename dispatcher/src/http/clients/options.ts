import { isUtf8 } from 'node:buffer';
import { encodeParams, MAX_DELAY, TrunklineError } from '@trunkline/proto/internal';
import { parseDuration } from '../../options/units.js';
import { QueryFields } from '../../params/query-fields.js';
import { type Rule, shortened } from '../../params/rule.js';
import { canonicalParams } from '../query.js';

/** Default time for which a request waits for its answer, unless its service's deadline needs more, in ms. */
export const DEFAULT_TIMEOUT = 10_000;
/** Range of a stream's heartbeat interval, in ms. Many proxies close a connection that has been idle for a minute. */
const HEARTBEAT = { min: 1000, max: 30_000 };

/** The query parameters of the client paths, as JSON Schemas for the OpenAPI document. */
export const optionSchemas = {
  filter: { type: 'string', description: 'CEL expression over tag, key, attrs and body.' },
  removals: { enum: ['true', 'false'], description: 'Whether a value that fails the filter removes its key.' },
  start: { enum: ['kept', 'live'], description: 'Whether the stream starts with the retained responses.' },
  after: { type: 'string', description: 'ID of the event after which to resume. Last-Event-ID takes precedence.' },
  return: { type: 'string', description: 'Name of the return handler.' },
  group: { type: 'string', description: 'Name of the subscriber group, with return=group.' },
  rate: { type: 'integer', minimum: 1, description: 'Messages per second and key, with return=latest.' },
  overflow: { enum: ['dropOldest', 'latest', 'disconnect'], description: 'Policy for a client that falls behind.' },
  output: { enum: ['body', 'json'], description: 'With json, a message is an object with its metadata and body.' },
  final: { enum: ['true', 'false'], description: 'Whether to wait for the last response of a call. Default: false.' },
  heartbeat: { type: 'string', description: 'Interval of heartbeat events, from 1s to 30s. Default: none.' },
  user: { type: 'string', description: 'The user that a heartbeat has reported. The stream ends for any other user.' },
  timeout: {
    type: 'string',
    description: 'Time to wait for the answer, such as 500ms. Default: 10s, or more to cover the deadline of a call.',
  },
  key: { type: 'string', description: 'Key of the message.' },
  tag: { type: 'string', description: 'Tag of the message.' },
  id: { type: 'string', description: 'Message ID for deduplication, like the Idempotency-Key header.' },
  ttl: { type: 'string', description: 'Time after which the message expires, such as 5m. It includes the delay.' },
  delay: { type: 'string', description: 'Time before which the message is not delivered, such as 30s.' },
  vhost: { type: 'string', description: 'AMQP virtual host in which the name of the queue is resolved. Default: /.' },
} as const;
export type OptionName = keyof typeof optionSchemas;
type Choice = 'removals' | 'start' | 'overflow' | 'output' | 'final';

/** `push` posts to a service, and `publish` to a queue. */
export type Verb = 'stream' | 'value' | 'request' | 'push' | 'publish';

/** The options of each path. All paths except `publish` also take params. */
export const optionsOf: Readonly<Record<Verb, readonly OptionName[]>> = {
  stream: [
    'filter',
    'removals',
    'start',
    'after',
    'return',
    'group',
    'rate',
    'overflow',
    'output',
    'heartbeat',
    'user',
  ],
  value: ['filter', 'output', 'timeout', 'final'],
  request: ['output', 'timeout'],
  push: ['key', 'tag', 'timeout'],
  publish: ['key', 'tag', 'id', 'ttl', 'delay', 'timeout', 'vhost'],
};

/**
 * Query parameters that client libraries add on their own: `padding` by event-source-polyfill, and the cache busters of
 * jQuery and htmx.
 */
const IGNORED: ReadonlySet<string> = new Set(['padding', '_', 'org.htmx.cache-buster']);
/** The query parameter in which event-source-polyfill sends the value of the Last-Event-ID header. */
const LAST_EVENT_ID = 'lastEventId';

const FIELD = 'params.';

export const invalidOption = (message: string): TrunklineError => new TrunklineError('OPTION_INVALID', message);

/**
 * Refuses bytes that are not UTF-8. `URLSearchParams` turns them all into U+FFFD, which makes different values equal.
 */
function checkEncoding(search: string): void {
  if (!search.includes('%')) return;
  for (const pair of search.slice(1).split('&')) {
    const escapes = pair.match(/(?:%[89a-f][\da-f])+/gi) ?? [];
    const invalid = escapes.find((run) => !isUtf8(Buffer.from(run.replaceAll('%', ''), 'hex')));
    if (invalid === undefined) continue;
    const [name = ''] = new URLSearchParams(pair).keys();
    if (IGNORED.has(name)) continue;
    const code = name === 'params' || name.startsWith(FIELD) ? 'PARAMS_INVALID' : 'OPTION_INVALID';
    throw new TrunklineError(code, `${shortened(name)} contains ${shortened(invalid)}: percent-encode text as UTF-8`);
  }
}

/** The query string of a client path. Every method throws OPTION_INVALID or PARAMS_INVALID for an invalid value. */
export class Options {
  /** The values of `params.NAME`, by name. */
  private readonly fields = new Map<string, string[]>();

  /** @param search The query string from which `query` was parsed. */
  constructor(
    verb: Verb,
    private readonly query: URLSearchParams,
    search: string,
  ) {
    checkEncoding(search);
    const takesParams = verb !== 'publish';
    const known: readonly string[] = takesParams ? ['params', ...optionsOf[verb]] : optionsOf[verb];
    const seen = new Set<string>();
    for (const [name, text] of query) {
      if (IGNORED.has(name)) continue;
      if (takesParams && name.startsWith(FIELD)) {
        const field = name.slice(FIELD.length);
        if (this.fields.get(field)?.push(text) === undefined) this.fields.set(field, [text]);
      } else if (!known.includes(name) && !(verb === 'stream' && name === LAST_EVENT_ID)) {
        const accepted = [...(takesParams ? [`${FIELD}NAME`] : []), ...known].join(', ');
        throw invalidOption(`unknown option ${shortened(name)}; this path accepts ${accepted}`);
      } else if (seen.has(name)) throw invalidOption(`${name} is given twice`);
      seen.add(name);
    }
  }

  /** Returns the value of an option, or an empty string. */
  has(name: OptionName): boolean {
    return this.query.has(name);
  }

  text(name: OptionName): string {
    return this.query.get(name) ?? '';
  }

  choice(name: Choice): string {
    const text = this.text(name);
    const allowed: readonly string[] = optionSchemas[name].enum;
    if (text === '' || allowed.includes(text)) return text;
    throw invalidOption(`${name} must be one of ${allowed.join(', ')}`);
  }

  /** Returns a duration in ms, or undefined if the option is absent. */
  duration(name: 'timeout' | 'ttl' | 'delay'): number | undefined {
    const text = this.text(name);
    if (text === '') return undefined;
    const ms = parseDuration(text);
    // Only the timeout needs a timer.
    const [max, limit] = name === 'timeout' ? [MAX_DELAY, ', of at most 24 days'] : [Number.MAX_SAFE_INTEGER, ''];
    if (ms !== undefined && ms <= max) return ms;
    throw invalidOption(`${name} must be a duration such as 500ms, 5s or 2m${limit}`);
  }

  get timeout(): number {
    return this.duration('timeout') ?? DEFAULT_TIMEOUT;
  }

  /** The interval of a stream's heartbeat events in ms, if the client wants any. */
  get heartbeat(): number | undefined {
    const text = this.text('heartbeat');
    if (text === '') return undefined;
    const ms = parseDuration(text) ?? 0;
    if (ms >= HEARTBEAT.min && ms <= HEARTBEAT.max) return ms;
    throw invalidOption('heartbeat must be a duration from 1s to 30s');
  }

  /** The ID after which a stream resumes. A polyfill keeps `after` in the URL when it appends a newer ID. */
  get lastEventId(): string {
    return this.query.get(LAST_EVENT_ID) || this.text('after');
  }

  get rate(): number {
    const text = this.text('rate');
    if (/^([1-9]\d{0,8})?$/.test(text)) return Number(text);
    throw invalidOption('rate must be a whole number above zero');
  }

  get hasParams(): boolean {
    return this.fields.size > 0 || this.query.has('params');
  }

  /** Like `params`, for a post, whose sender would not notice that it has named another stream than it meant. */
  postParams(schema: Rule = {}): Uint8Array {
    const name = new QueryFields(this.fields).ambiguousNull(schema);
    if (name === undefined) return this.params(schema);
    const problem = `params.${shortened(name)}=null can be a string or null: send the params as JSON, in the option "params"`;
    throw new TrunklineError('PARAMS_INVALID', problem);
  }

  /** Returns the params in canonical encoding, so that HTTP clients share streams with the SDKs. */
  params(schema: Rule | undefined): Uint8Array {
    const whole = this.query.get('params');
    if (this.fields.size === 0) return whole === null ? encodeParams(undefined) : canonicalParams('params', whole);
    if (whole !== null) throw new TrunklineError('PARAMS_INVALID', 'use either params or params.NAME, not both');
    return encodeParams(new QueryFields(this.fields).toParams(schema));
  }
}
