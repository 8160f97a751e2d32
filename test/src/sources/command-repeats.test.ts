// A command that may have had an effect is not started again.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { load } from '../dispatcher/contracts/helpers.js';
import { CENTRE, CODE, EDGE } from '../support/topologies.js';
import { FEEDS, FeedSystem } from './feed-system.js';

async function start(options: object = {}) {
  const feed = await FeedSystem.start({ source: FEEDS['a command'], ...options });
  feed.initial = ['1'];
  return feed;
}

const codeOf = (error: { code: string }) => error.code;

for (const address of [CENTRE, EDGE]) {
  for (const [interrupt, code] of [
    ['reconnect', 'EXITED'],
    ['restartRunner', 'OUTCOME_UNKNOWN'],
  ] as const) {
    test(`the command of a call at ${address} runs once despite ${interrupt}`, async () => {
      const feed = await start();
      const outcome = feed.client(address).request(CODE, { timeoutMs: 600_000 }).catch(codeOf);
      await feed.advance(1000);
      await feed[interrupt]();
      assert.equal(feed.starts, 1);
      assert.equal(await outcome, code);
    });
  }

  test(`a command is restarted for a subscriber at ${address} that shares it with a caller`, async () => {
    const feed = await start();
    const client = feed.client(address);
    const outcome = client.request(CODE, { timeoutMs: 2000 }).catch(codeOf);
    await feed.advance(500);
    const subscription = feed.client(address).subscribe(CODE, {}, () => {});
    await feed.advance(5000);
    await feed.reconnect();
    await feed.restartRunner();
    assert.deepEqual([await outcome, feed.starts, subscription.state], ['TIMEOUT', 3, 'live']);
  });
}

for (const [event, happen] of Object.entries({
  'a takeover': (feed: FeedSystem) => feed.restartRunner(),
  'a restart of the dispatcher': (feed: FeedSystem) => feed.restartDispatcher(),
  silence: (feed: FeedSystem) => feed.advance(120_000),
  'a reload': (feed: FeedSystem) => feed.reloadRunner({ source: { command: ['feed', '-v'] } }, {}),
})) {
  test(`a command with "retry": false is not started again after ${event}`, async () => {
    const feed = await start({ retry: false, source: { ...FEEDS['a command'], silence: '100s' } });
    const ends: string[] = [];
    const subscription = feed.client().subscribe(CODE, {}, () => {});
    subscription.on('end', ({ code }) => void ends.push(code));
    subscription.on('error', () => {});
    await feed.advance(1000);
    await happen(feed);
    assert.deepEqual([feed.starts, ends], [1, ['OUTCOME_UNKNOWN']]);
  });
}

test('the command of a call in a contract has no "retry" unless its entry sets it', () => {
  const retryOf = (name: string, more = {}) => {
    const services = [{ name, source: { command: ['run'] }, ...more }];
    return load({ defaults: { retry: true }, services }).configuration.sources!.services[0]!.retry;
  };
  assert.deepEqual([retryOf('quote'), retryOf('quote', { retry: true }), retryOf('trades')].map(Boolean), [
    false,
    true,
    true,
  ]);
});
