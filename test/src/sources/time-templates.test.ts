import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseConfiguration } from '@trunkline/dispatcher/internal';
import { fillArguments } from '../../../dispatcher/dist/sources/process/command/arguments.js';
import { fillJson, fillPath } from '../../../dispatcher/dist/sources/process/templates.js';

const fields = { $now: Date.parse('2026-03-01T00:30:05.250Z') };

function warningsOf(source: object, headers = {}): string[] {
  const sources = { api: { http: 'http://127.0.0.1', budget: '1/1s', headers }, feed: { websocket: 'ws://127.0.0.1' } };
  const input = { listen: ['tcp://127.0.0.1:0'], sources, services: [{ code: 1, source }] };
  const { warnings } = parseConfiguration(new TextEncoder().encode(JSON.stringify(input)), { baseDirectory: '/' });
  return warnings.map(({ message }) => message);
}

test('a time has an offset and a format, and is a number where JSON allows one', () => {
  const template = ['{$now}', '{$now-1h:date}', '{$now+7d:iso}', '{$now-5s:unix}', '{$now:unixMs}', '@{$now:unix}'];
  const times = [
    '2026-03-01T00:30:05Z',
    '2026-02-28',
    '2026-03-08T00:30:05Z',
    1772325000,
    1772325005250,
    '@1772325005',
  ];
  assert.deepEqual(fillJson(template, {}, fields), times);
  assert.deepEqual(fillArguments(template, {}, fields), times.map(String));
  assert.equal(fillPath('/{$now:date}?to={$now+30m}', {}, fields), '/2026-03-01?to=2026-03-01T01%3A00%3A05Z');
  assert.equal(fillPath('/{$now+1d:date}', {}), '/1970-01-02');
});

test('other text with a dollar sign stays literal', () => {
  const literal = ['{$a+1h}', '{$gt:1}', '{a:unix}', '{$now: 1}', '{$now+1}', '{{$a+1h}}', '{$nowhere:date}'];
  for (const fill of [fillJson, fillArguments]) {
    assert.deepEqual(fill(literal, {}, fields), literal);
    assert.deepEqual(fill(['{{$now+1h}}', '{{$x}}', '{a}'], { a: '{$now}' }, fields), ['{$now+1h}', '{$x}', '{$now}']);
  }
  assert.deepEqual(fillArguments(['{$now}', '{{$x}}'], {}), ['{$now}', '{{$x}}']);
});

test('a time is allowed in what is sent, and not in what identifies a stream', () => {
  const poll = { name: 'api', every: '1s', path: '/{$now:date}' };
  const message = { since: '{$now-1m:unixMs}' };
  for (const source of [
    { ...poll, post: message },
    { name: 'feed', subscribe: message, unsubscribe: message },
    { command: ['journalctl', '--since={$now-1h}'] },
  ])
    assert.deepEqual(warningsOf(source), []);
  assert.deepEqual(warningsOf({ ...poll, post: 'SELECT {$now:unix}' }, { 'content-type': 'text/plain' }), []);
  assert.match(warningsOf({ ...poll, path: '/{$now:seconds}' })[0]!, /\{\$now:seconds\} is sent literally/);
  assert.throws(() => warningsOf({ ...poll, path: '/{$now-1y}' }), /is not a valid time/);
  assert.throws(() => warningsOf({ ...poll, path: '/{$now-999999999d}' }), /exceeds 100 years/);
  const topic = { name: 'feed', topic: '{$now}', messages: { topic: '/topic' } };
  assert.throws(() => warningsOf(topic), /cannot be used here/);
});
