import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { plainTerms } from './application.js';
import { type Kind, Model, NO_CLAIMS, NO_FILTER, ROLE_FILTERS, type Settings, type Terms } from './model.js';

/** A model of one dispatcher, whose events the test makes up. */
function setUp(changed: Partial<Settings> = {}) {
  const clock = { now: 0 };
  const violations: string[] = [];
  const model = new Model(
    () => clock.now,
    100,
    (guarantee) => violations.push(guarantee),
  );
  const rest = {
    events: [],
    failsOver: false,
    keepsRows: false,
    overflowsOnFailover: false,
    userRole: NO_FILTER,
    relayRole: NO_FILTER,
  };
  model.configure(0, { keep: 'lastPerKey', evicts: false, staleAfter: Infinity, caches: true, ...rest, ...changed });
  const reader = { name: 'user', tier: 0, tokens: [{ ...NO_CLAIMS, until: Infinity }], isSlow: false };
  const open = (kind: Kind, terms: Partial<Terms> = {}) => model.open(reader, { ...plainTerms(kind, 's'), ...terms });
  const create = (key: string, secret = false) => model.create({ stream: 's', key, desk: '', level: 0, secret });
  return { model, clock, violations, reader, open, create, run: model.startRun('s') };
}

test('the model imports nothing', () => {
  assert.doesNotMatch(readFileSync(new URL('model.js', import.meta.url), 'utf8'), /\bimport\b/);
});

test('the model permits a gap or an error only while there is a cause', () => {
  const { model, violations, open } = setUp();
  const report = () => {
    model.gap(open('table'));
    model.failed(open('answer', { delivery: 'request' }), 'SESSION_LOST', true);
    model.failed(open('visit'), 'LIMIT_EXCEEDED', true);
    return violations.splice(0);
  };
  assert.deepEqual(report(), ['tables', 'answers', 'departed']);
  model.disturb('source gap', ['table']);
  assert.deepEqual(report(), ['answers', 'departed']);
  model.disturb('outage');
  assert.deepEqual(report(), []);
  model.calm();
  assert.deepEqual(report(), ['tables', 'answers', 'departed']);
});

test('the model accepts only the rows of one complete run, in order and once', () => {
  const { model, violations, open, create, run } = setUp();
  run.rows.push(create('a'), create('b'));
  const isAccepted = (ids: number[], terms: Partial<Terms> = {}) => {
    const view = open('answer', terms);
    for (const id of ids) model.message(view, id);
    model.completed(view);
    return violations.splice(0).length === 0;
  };
  assert.ok(!isAccepted([0, 1]));
  run.isComplete = true;
  assert.ok(isAccepted([0, 1]));
  for (const ids of [[], [0], [1], [1, 0], [0, 0, 1]]) assert.ok(!isAccepted(ids), ids.join());
  assert.ok(isAccepted([1], { delivery: 'request' }));
  for (const ids of [[], [0]]) assert.ok(!isAccepted(ids, { delivery: 'request' }), ids.join());
});

test('the model lets a value that has left the filter stay only without the option removals', () => {
  for (const removals of [false, true]) {
    const { model, open, create } = setUp({ userRole: ROLE_FILTERS[0]! });
    const view = open('table', { removals });
    model.status(view, 'live');
    model.tableOf('s').set('a', create('a'));
    assert.equal(model.disagreement()?.guarantee, 'tables');
    model.message(view, 0);
    assert.equal(model.disagreement(), undefined);
    model.tableOf('s').delete('a');
    assert.equal(model.disagreement()?.guarantee, 'tables');
    model.tableOf('s').set('a', create('a', true));
    assert.equal(model.disagreement()?.guarantee, removals ? 'tables' : undefined);
  }
});

test('the model rejects a hidden value and the tombstone of a hidden key', () => {
  const { model, violations, open, create } = setUp({ userRole: ROLE_FILTERS[0]! });
  const view = open('table');
  const secret = create('a', true);
  model.message(view, secret.id);
  model.tombstone(view, 'a', undefined);
  assert.deepEqual(violations.splice(0), ['forbidden', 'forbidden']);
  create('a');
  model.tombstone(view, 'a', undefined);
  assert.deepEqual(violations, []);
  model.tombstone(view, 'a', secret.id);
  assert.deepEqual(violations, ['forbidden']);
});

test('the model rejects the state live once an outage has had time to propagate', () => {
  const { model, clock, violations, open, run } = setUp();
  run.downSince = 0;
  clock.now = 100;
  model.status(open('table'), 'live');
  assert.deepEqual(violations, []);
  clock.now = 101;
  model.status(open('table'), 'live');
  assert.deepEqual(violations, ['live']);
});

test('the rows of a standby excuse only an overflow of a small outbox, while they reach a slow reader', () => {
  const isPermitted = ({ overflowsOnFailover = true, isSlow = true, reason = 'overflow', startedAt = 1, at = 110 }) => {
    const { model, clock, violations, reader, open } = setUp({ overflowsOnFailover });
    reader.isSlow = isSlow;
    const view = open('table');
    clock.now = startedAt;
    model.startRun('s').loadedAt = 10;
    clock.now = at;
    model.gap(view, reason);
    return violations.length === 0;
  };
  assert.ok(isPermitted({}));
  const others = [
    { overflowsOnFailover: false },
    { isSlow: false },
    { reason: 'history' },
    { startedAt: 0 },
    { at: 111 },
  ];
  assert.deepEqual(others.filter(isPermitted), []);
});

test('only a slow reader of events with the policy latest may lose one to it', () => {
  const isPermitted = ({ events = ['table'] as Kind[], isSlow = true, overflow = 'latest', reason = 'overflow' }) => {
    const { model, violations, reader, open } = setUp({ events });
    reader.isSlow = isSlow;
    model.gap(open('table', { overflow }), reason);
    return violations.length === 0;
  };
  assert.ok(isPermitted({}));
  const others = [{ events: [] }, { isSlow: false }, { overflow: 'dropOldest' }, { reason: 'history' }];
  assert.deepEqual(others.filter(isPermitted), []);
});

test('the run of a standby excuses a gap only in events, and only after an outage', () => {
  const isPermitted = ({ events = ['table'] as Kind[], failsOver = true, hasHadOutage = true }) => {
    const { model, violations, open } = setUp({ keep: 'none', events, failsOver });
    model.hasHadOutage = hasHadOutage;
    model.gap(open('table'), 'history');
    return violations.length === 0;
  };
  assert.ok(isPermitted({}));
  assert.deepEqual([{ events: [] }, { failsOver: false }, { hasHadOutage: false }].filter(isPermitted), []);
});
