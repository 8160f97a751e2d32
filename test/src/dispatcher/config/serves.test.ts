import { test } from 'node:test';
import { parseConfiguration } from '@trunkline/dispatcher/internal';
import { relayTo } from '../../support/memory-relays.js';
import { pushed } from '../../support/pushed.js';
import { expectLines, linesOf, linesOfServices, minimal } from './helpers.js';

const EVENTS = { code: 1, serves: 'events' };
const relay = relayTo('tcp://127.0.0.1:7500');

function warningsOf(service: object, defaults: object = {}): string[] {
  const bytes = new TextEncoder().encode(JSON.stringify({ ...minimal, defaults, services: [service] }));
  return parseConfiguration(bytes, { baseDirectory: '/etc/trunkline' }).warnings.map(({ message }) => message);
}

test('events exclude a retained state and a cache, also from the defaults', () => {
  for (const options of [{ keep: 'last' }, { keep: 'lastPerKey' }, { keep: { lastPerKey: 5 } }, { cache: '1s' }]) {
    const expected = [new RegExp(`serves: .*remove "serves", or set "${Object.keys(options)[0]}"`)];
    expectLines(linesOfServices({ ...EVENTS, ...options }), expected);
    expectLines(linesOf({ ...minimal, defaults: options, services: [EVENTS] }), expected);
    expectLines(linesOf({ ...minimal, defaults: options, services: [{ ...EVENTS, keep: 'none', cache: '0s' }] }), []);
  }
});

test('events need a live service with providers', () => {
  expectLines(linesOfServices({ ...EVENTS, ...pushed }), [/remove "serves" or "push"/]);
  expectLines(linesOfServices({ ...EVENTS, kind: 'queue', storage: 'memory' }), [/only to live services/]);
  expectLines(linesOfServices({ ...EVENTS, serves: 'event' }), [/"events"/]);
  const withSource = linesOfServices({ ...EVENTS, source: { name: 'feed' } });
  expectLines(
    withSource.filter((line) => line.includes('serves')),
    [/remove "serves" or "source"/],
  );
});

test('the option causes a warning on a service that has only relays', () => {
  expectLines(warningsOf({ ...EVENTS, providers: [relay] }), [/only relays/]);
  expectLines(warningsOf(EVENTS, { providers: [relay] }), [/only relays/]);
  expectLines(warningsOf({ ...EVENTS, providers: [relay, 'tcp://127.0.0.1:7501'] }), []);
});

test('an edge can keep the order of its calls without a warning', () => {
  expectLines(warningsOf({ code: 1, order: 'arrival', providers: [relay] }), []);
});

test('a ring with failoverAfter needs no declaration', () => {
  expectLines(warningsOf({ code: 1, keep: { ring: 5 } }, { failoverAfter: '1s' }), []);
});

test('calls need a deadline, and exclude a retained state, pushes and sources', () => {
  const calls = { code: 1, serves: 'calls', deadline: '5s' };
  for (const deadline of [undefined, '0s']) expectLines(linesOfServices({ ...calls, deadline }), [/add "deadline"/]);
  expectLines(linesOf({ ...minimal, defaults: { deadline: '5s' }, services: [{ code: 1, serves: 'calls' }] }), []);
  expectLines(linesOfServices({ ...calls, cache: '1s', keep: { ring: 5 }, concurrency: 3 }), []);
  expectLines(linesOfServices({ ...calls, keep: 'last' }), [/a state, not calls/]);
  for (const options of [pushed, { source: { name: 'feed' } }]) {
    const lines = linesOfServices({ ...calls, ...options }).filter((line) => line.includes('serves'));
    expectLines(lines, [new RegExp(`remove "serves" or "${Object.keys(options)[0]}"`)]);
  }
  expectLines(warningsOf({ ...calls, providers: [relay] }), [/only relays/]);
  expectLines(warningsOf({ ...calls, keep: { ring: 5 }, failoverAfter: '1s' }), []);
});

test('concurrency needs declared calls', () => {
  for (const service of [{ code: 1 }, EVENTS])
    expectLines(linesOfServices({ ...service, concurrency: 3 }), [/concurrency: .*add "serves": "calls"/]);
  const atEdge = { code: 1, providers: [relay], concurrency: 3 };
  expectLines(linesOfServices(atEdge), [/concurrency: .*at the dispatcher to which the providers connect/]);
});

test('a cache needs a deadline, unless the service has a source or only relays', () => {
  const cached = { code: 1, cache: '1m' };
  const refusal = [/\$\.services\[0\]\.cache: .*add "deadline": "30s", or set "cache": "0s"/];
  for (const options of [{}, { deadline: '0s' }, { keep: 'last' }, { providers: [relay, 'tcp://127.0.0.1:7501'] }])
    expectLines(linesOfServices({ ...cached, ...options }), refusal);
  for (const options of [{ deadline: '5s' }, { cache: '0s' }, { providers: [relay] }])
    expectLines(linesOfServices({ ...cached, ...options }), []);
  expectLines(linesOfServices({ ...cached, serves: 'calls' }), [/add "deadline"/]);
  const sources = { api: { http: 'http://127.0.0.1:1', budget: '1/1s' } };
  const source = { name: 'api', path: '/', once: true };
  expectLines(linesOf({ ...minimal, sources, services: [{ ...cached, source }] }), []);
});

test('the cache and its deadline can be in the defaults', () => {
  const linesWith = (defaults: object, service: object) =>
    linesOf({ ...minimal, defaults, services: [{ code: 1, ...service }] });
  expectLines(linesWith({ cache: '1m' }, {}), [/\$\.services\[0\]: with the cache of "defaults".*add "deadline"/]);
  expectLines(linesWith({ deadline: '5s' }, { cache: '1m' }), []);
  for (const service of [{ deadline: '5s' }, { cache: '0s' }, pushed, { kind: 'queue', storage: 'memory' }])
    expectLines(linesWith({ cache: '1m' }, service), []);
});
