import { KINDS, type Scenario } from './scenario.js';

export const CODE = 1;
export const TOKEN_PATH = '/token';
export const FIRST_REFRESH_TOKEN = 'refresh-0';

// Durations in ms.
export const EVERY = 2000;
export const TIMEOUT = 2000;
export const SILENCE = 5000;
export const DIAL_EVERY = 2000;
/** The period of the budget. */
export const PERIOD = 30_000;

export const PAGE_SIZE = 3;
export const MAX_ROWS = 8;
const BATCH_SIZE = 4;

/** Nothing connects to this address, because the runners use simulated I/O. */
const HOST = '127.0.0.1:1';
// An object literal with this key would look like a promise to the linter.
const THEN = 'then';

/** What reloads change. */
export interface Settings {
  /** Whether `body` hides the field `secret`. */
  readonly isNarrow: boolean;
  /** Changes a key that is written in the file, which replaces the source. */
  readonly hasNewKey: boolean;
  /** Changes a limit, which keeps an HTTP source open. */
  readonly hasNewLimit: boolean;
}

/** The number of requests that a healthy source needs in one period, at most. */
export function demandOf({ kind, topics, isFeed }: Scenario): number {
  const polls = PERIOD / EVERY;
  if (isFeed) return 2 * topics.length;
  if (kind === 'batch') return polls * Math.ceil(topics.length / BATCH_SIZE);
  return polls * topics.length * (kind === 'pages' ? Math.ceil(MAX_ROWS / PAGE_SIZE) : 1);
}

export const budgetOf = (scenario: Scenario): number => demandOf(scenario) * (scenario.isTight ? 2 : 40);

/** The answer to a wrong password looks like any other, so only the right one can have `success`. */
const loginOf = ({ password }: Scenario) => ({
  url: `http://${HOST}${TOKEN_PATH}`,
  token: '/session',
  ...(password === 'right' && { success: { status: 200 } }),
});

function endpointOf(scenario: Scenario, { hasNewKey, hasNewLimit }: Settings): object {
  const form = { grant_type: 'refresh_token', client_id: 'trunkline', refresh_token: FIRST_REFRESH_TOKEN };
  return {
    ...(scenario.kind === 'websocket'
      ? { websocket: `ws://${HOST}`, dialEvery: `${DIAL_EVERY}ms` }
      : { http: `http://${HOST}`, budget: `${budgetOf(scenario)}/${PERIOD / 1000}s` }),
    // This server rejects valid tokens at random. The scenarios with a password have the default wait.
    ...(scenario.hasOAuth && { oauth: { url: `http://${HOST}${TOKEN_PATH}`, form, refusalWait: '0s' } }),
    ...(scenario.password && { oauth: loginOf(scenario) }),
    headers: { 'x-key': hasNewKey ? 'second-key' : 'first-key' },
    maxBody: hasNewLimit ? '2MiB' : '1MiB',
    timeout: `${TIMEOUT}ms`,
    silence: `${SILENCE}ms`,
    proxy: false,
    errors: [
      { headers: { 'x-login': 'failed' }, [THEN]: scenario.hasOAuth || scenario.password ? 'renew' : 'retry' },
      { when: { '/type': 'busy' }, message: '/message', [THEN]: 'retry' },
      { when: { '/type': 'refusal' }, topic: '/topic', message: '/message', [THEN]: 'refuse' },
    ],
  };
}

function sourceOf({ kind, isTable, hasIds }: Scenario, { isNarrow, hasNewKey }: Settings): object {
  const body = isNarrow ? '/data/shown' : '/data';
  const polled = { every: `${EVERY}ms`, body, ...(isTable && { each: '/items/*', key: '/id' }) };
  const when = { '/type': ['row', 'removal'] };
  const items = { body, ...(isTable && { key: '/id', removed: { '/type': 'removal' } }) };
  const messages = { when, ...items };
  const topics = { topic: '{topic}', messages: { ...messages, topic: '/topic' } };
  const command = { command: ['upstream', '--', '{topic}'], env: { KEY: hasNewKey ? 'second-key' : 'first-key' } };
  const resumes = hasIds && { resumes: true };
  const own = { name: 'upstream', path: '/data?topics={topic}' };
  switch (kind) {
    case 'value':
    case 'table':
      return { ...own, ...polled };
    case 'pages':
      return { ...own, ...polled, path: `${own.path}&cursor={$cursor}`, next: { cursor: '/cursor' } };
    case 'batch': {
      const batch = { key: '{topic}', at: '/topic', size: BATCH_SIZE };
      return { ...own, ...polled, path: '/data?topics={$keys}', each: '/items/*', batch };
    }
    case 'once':
      return { ...own, path: `${own.path}&call={call}`, post: { paid: true }, once: true, body };
    case 'sse-topics':
      return { ...own, path: '/data', stream: 'sse', ...resumes, ...topics };
    case 'websocket':
      return { name: own.name, subscribe: { add: '{$topics}' }, unsubscribe: { drop: '{$topics}' }, ...topics };
    case 'polled-command':
      return { ...command, ...polled, ...(isTable && { each: '/*' }), timeout: `${TIMEOUT}ms` };
    case 'streaming-command':
      return { ...command, when, ...items, silence: `${SILENCE}ms` };
    default:
      return { ...own, stream: kind === 'lines' ? 'lines' : 'sse', ...resumes, messages };
  }
}

/** Returns the part of a configuration file that describes the source and its service. */
export function configurationOf(scenario: Scenario, settings: Settings): { sources: object; service: object } {
  const { kind, topics, retries } = scenario;
  const properties = { topic: { enum: topics }, ...(kind === 'once' && { call: { type: 'integer' } }) };
  const params = { properties, required: Object.keys(properties) };
  return {
    sources: KINDS[kind] === 'command' ? {} : { upstream: endpointOf(scenario, settings) },
    service: {
      code: CODE,
      params,
      source: sourceOf(scenario, settings),
      ...(kind === 'once' && retries && { retry: true }),
    },
  };
}
