import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { ALLOWANCES, allowanceFor } from './allowances.js';
import { ledgerOf, message, type Step } from './constructed-ledger.js';
import type { Ledger } from './ledger.js';
import { oversubscribed, review } from './promises.js';

/** Counts the violations that no allowance covers. */
function broken(deployment: string, workload: string, steps: readonly Step[], check = review): number {
  const ledger = ledgerOf(workload, [[0, 'event', { id: 'start' }], ...steps]);
  return check(ledger).filter((violation) => allowanceFor(violation, ledger, deployment) === undefined).length;
}

/** An event from second 100 to 110. A machine that it stops exits in second 101. */
function event(id: string, machine?: string): Step[] {
  const isGraceful = /restart|upgrade|reload/.test(id);
  const stop: Step[] = [
    [100, 'stopping', { id: machine }],
    [101, 'exited', { id: machine, process: machine }],
    [110, 'ready', { id: machine }],
  ];
  return [[100, 'event', { id, isGraceful }], ...(machine ? stop : []), [110, 'finished', { id }]];
}

const times = (length: number, steps: (index: number) => Step[]): Step[] =>
  Array.from({ length }, (_, index) => steps(index)).flat();
const failure = (second: number, error: string): Step[] => [
  [second, 'began'],
  [second, 'ended', { error: `Error: ${error}` }],
];

test('every allowance quotes the manual', () => {
  for (const { page, sentence } of ALLOWANCES) {
    const text = readFileSync(new URL(`../../../docs/${page}`, import.meta.url), 'utf8').replaceAll(/\s+/g, ' ');
    assert.ok(text.includes(sentence), `${page} does not say: ${sentence}`);
  }
});

test('a central dispatcher keeps a subscription only for 60 seconds after losing the edge', () => {
  const remaining = (name: string, second: number, requests = 50) => {
    const open = times(50, (id) => [[1, 'subscribed', { id, request: id % requests }]]);
    return broken('relay', 'streams/ticks', [...open, ...event(name), [second, 'started']], (ledger: Ledger) =>
      oversubscribed(ledger, 0),
    );
  };
  assert.equal(remaining('kill edge', 160), 0);
  assert.equal(remaining('kill edge', 160, 1), 1);
  assert.equal(remaining('kill edge', 190), 50);
  assert.equal(remaining('reload', 120), 50);
  assert.equal(remaining('end', 3700), 50);
});

test('a second run is dated by its time, in whichever order the runs have been reported', () => {
  const runs = (...seconds: number[]) =>
    broken('fixed-home', 'kinds/resent-call', [
      [90, 'called'],
      ...event('token expiry'),
      ...seconds.map((second): Step => [second, 'processed']),
    ]);
  assert.deepEqual([runs(99, 101), runs(101, 99), runs(98, 99), runs(99, 98), runs(99, 99)], [0, 0, 1, 1, 1]);
});

test('no event may lose a confirmed post', () => {
  for (const name of ['kill node', 'freeze node', 'silence NATS-NATS servers']) {
    const steps: Step[] = [...event(name, 'node2'), [100, 'confirmed', { id: 1, dueMs: 0 }]];
    assert.equal(broken('replicated', 'queues/http-recorded', steps), 1, name);
  }
});

test('a restart allows status 503 until the exit, and no connection until the start', () => {
  const failed = (second: number, error: string) =>
    broken('single', 'push/http-post', [...event('restart dispatcher', 'dispatcher'), ...failure(second, error)]);
  assert.equal(failed(100, 'host 503 {}'), 0);
  assert.equal(failed(109, 'host 503 {}'), 1);
  assert.equal(failed(109, 'host Error: connect ECONNREFUSED'), 0);
  assert.equal(failed(120, 'host Error: connect ECONNREFUSED'), 1);
  for (const error of ['host 500 {}', 'host 401 {}', 'host Error: no answer', 'host 503 {}\nother 404 {}'])
    assert.equal(failed(100, error), 1, error);
});

test('a restart allows no failure of a request that another dispatcher takes', () => {
  const refused = failure(100, 'host 503 {}');
  assert.equal(broken('relay', 'push/http-post', [...event('rolling restart', 'central1'), ...refused]), 0);
  assert.equal(broken('relay', 'push/http-post', [...event('rolling restart', 'edge'), ...refused]), 1);
  assert.equal(broken('replicated', 'push/http-post', [...event('rolling restart', 'node1'), ...refused]), 1);
});

test('not even a crash or an upgrade allows status 500', () => {
  for (const name of ['kill node', 'upgrade']) {
    const failed = (error: string) =>
      broken('fixed-home', 'push/http-post', [...event(name, 'node2'), ...failure(100, error)]);
    assert.equal(failed('host 503 {}'), 0, name);
    assert.equal(failed('host 503 {}\nother 500 {}'), 1, name);
  }
});

test('an upgrade of a cluster allows failed requests only while all nodes are down, and no loss', () => {
  const lastNode: Step[] = [
    [107, 'stopping', { id: 'node2' }],
    [111, 'ready', { id: 'node2' }],
  ];
  const during = (workload: string, steps: Step[]) =>
    broken('replicated', workload, [...event('upgrade', 'node1'), ...lastNode, ...steps]);
  const failed = (second: number) => during('push/http-post', failure(second, 'host 503 {}'));
  assert.deepEqual([102, 108, 120].map(failed), [1, 0, 1]);
  assert.equal(during('queues/http-recorded', [[107, 'confirmed', { id: 1, dueMs: 0 }]]), 1);
});

test('an admin view may stop updating only during the upgrade of a cluster', () => {
  const frozen = (deployment: string, name: string, until: number) =>
    broken(deployment, 'streams/ws-admin-view', [
      ...event(name, 'node1'),
      [96, 'opened', { freshMs: 6000, skips: true }],
      [96, 'status', { state: 'live', reason: '' }],
      [until, 'closed', {}],
    ]);
  assert.equal(frozen('replicated', 'upgrade', 110), 0);
  assert.equal(frozen('replicated', 'upgrade', 200), 1);
  assert.equal(frozen('replicated', 'rolling restart', 110), 1);
  assert.equal(frozen('single', 'upgrade', 110), 1);
});

test('a restart closes AMQP connections only with reply code 320', () => {
  const closed = (code: number) =>
    broken('single', 'queues/amqp-connection', [
      ...event('restart dispatcher', 'dispatcher'),
      ...failure(101, `Connection closed: ${code} (REASON)`),
    ]);
  assert.equal(closed(320), 0);
  assert.equal(closed(541), 1);
});

test('a gap needs an event that can cause it, at that time and in that stream', () => {
  const everyTenth = (from: number): Step[] => [
    [1, 'opened'],
    ...times(10, (index) => [[from + index, 'gap'], message(from + index, 10 * index + 1)]),
  ];
  assert.equal(broken('single', 'streams/ticks', [...event('reload'), ...everyTenth(100)]), 10);
  const gap = (second: number): Step[] => [
    [1, 'opened'],
    [second, 'gap'],
  ];
  const restart = event('restart dispatcher', 'dispatcher');
  assert.equal(broken('single', 'streams/ticks', [...restart, ...gap(112)]), 0);
  assert.equal(broken('single', 'streams/ticks', [...restart, ...gap(140)]), 1);
  assert.equal(broken('single', 'streams/ticks', [...restart, [120, 'event', { id: 'reload' }], ...gap(121)]), 1);
  assert.equal(broken('single', 'streams/trades', [...event('kill provider'), ...gap(101)]), 0);
  assert.equal(broken('single', 'push/inbox', [...event('kill provider'), ...gap(101)]), 1);
  const during = (name: string, workloads: string[]) =>
    workloads.map((workload) => broken('single', `kinds/${workload}`, [...event(name), ...gap(101)]));
  assert.deepEqual(during('kill provider', ['events', 'value']), [0, 1]);
  assert.deepEqual(during('broken handler', ['declared-events', 'events']), [0, 1]);
  assert.deepEqual(during('reload', ['slow-value', 'slow-table', 'slow-events', 'value']), [0, 0, 1, 1]);
});

test('a runner that is cut off spends at most one more budget', () => {
  const spent = (second: number, amount: number) =>
    broken('replicated', 'sources/poll', [
      ...event('silence home-NATS servers'),
      [second, 'spent', { amount, limit: 10, periodMs: 60_000 }],
    ]);
  assert.equal(spent(105, 20), 0);
  assert.equal(spent(105, 21), 1);
  assert.equal(spent(150, 20), 1);
});

test('only an upgrade repeats the poll of a saved result, and only once', () => {
  const polled = (name: string, seconds: number[], workload = 'sources/daily') =>
    broken('single', workload, [
      ...event(name, 'dispatcher'),
      ...[1, ...seconds].map((second): Step => [second, 'spent', { amount: 1, limit: 1, periodMs: 86_400_000 }]),
    ]);
  assert.equal(polled('upgrade', [111]), 0);
  assert.equal(polled('upgrade', [111, 112]), 1);
  assert.equal(polled('upgrade', [99]), 1);
  assert.equal(polled('upgrade', [130]), 1);
  assert.equal(polled('upgrade', [111], 'sources/poll'), 1);
  assert.equal(polled('restart dispatcher', [111]), 1);
});
