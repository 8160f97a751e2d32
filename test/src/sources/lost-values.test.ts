import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CENTRE, CODE, EDGE } from '../support/topologies.js';
import { FEEDS, FeedSystem } from './feed-system.js';

const messages = { body: '/price' };
const CASES = {
  'a misfit of an event stream': { ...FEEDS['an event stream'], messages },
  'a misfit of a WebSocket': { ...FEEDS['a WebSocket'], messages },
  'a misfit of a command': { ...FEEDS['a command'], ...messages },
};

for (const [name, source] of Object.entries(CASES)) {
  test(`after ${name}, a new reader of a value gets the last one as stale`, async () => {
    const feed = await FeedSystem.start({ source, keep: 'last' });
    const read = async (address: string) => {
      const values: string[] = [];
      const subscription = feed.client(address).subscribe(CODE, {}, (message) => void values.push(message.text()));
      await feed.advance(10_000);
      return () => `${subscription.state} ${values.at(-1)}`;
    };
    const first = await read(CENTRE);
    await feed.send('{"price":1}');
    await feed.advance(10_000);
    assert.equal(first(), 'live 1');
    await feed.send('{"other":2}');
    const readers = [await read(CENTRE), await read(EDGE)];
    for (const reader of [first, ...readers]) assert.equal(reader(), 'stale 1');
    await feed.send('{"price":3}');
    await feed.advance(10_000);
    for (const reader of [first, ...readers]) assert.equal(reader(), 'live 3');
  });
}
