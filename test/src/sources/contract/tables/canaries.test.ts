import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Feed } from '../../../../../dispatcher/dist/sources/process/feed/feed.js';
import { InitialKeys } from '../../../../../dispatcher/dist/sources/process/feed/initial-keys.js';
import { TopicState } from '../../../../../dispatcher/dist/sources/process/feed/topic-state.js';
import { Client } from '../../../../../dispatcher/dist/sources/process/network/client.js';
import type { OpenResponse } from '../../../../../dispatcher/dist/sources/process/network/transport.js';
import { Outlet } from '../../../../../dispatcher/dist/sources/process/outlet.js';
import { StateReader } from '../../../../../dispatcher/dist/sources/process/poll/state-reader.js';
import { type Canary, runCanary } from '../../../sim/canaries.js';
import { patch } from '../../../sim/patch.js';
import { type Situation, simulateTable, type TableKind } from './simulation.js';

function canary(name: string, checkers: string[], kind: TableKind, situation: Situation, breakIt: Canary['break']) {
  test(`the comparison of tables detects an injected bug: ${name}`, async () => {
    const world = (seed: number) => simulateTable(kind, seed, { faults: [], events: ['disconnect'], ...situation });
    const { caught, failure, seed } = await runCanary({ name: `${name} (tables)`, checkers, world, break: breakIt });
    assert.ok(caught !== undefined, `not detected by ${checkers}; the failure was: ${failure}`);
    assert.equal((await world(seed)).failure, undefined, 'the seed passes without the bug');
  });
}

const WRONG = ['deletion', 'equality'];

const asSuccess = () =>
  patch(Client, 'open', async (_self, original, args) => {
    const { header, chunks } = (await original(...args)) as OpenResponse;
    return { status: 200, header: (name: string) => (name === 'content-range' ? null : header(name)), chunks };
  });

for (const kind of ['Link header', 'lines'] as const) {
  for (const fault of ['status 202', 'status 206'] as const)
    canary(`${fault} is all rows of ${kind}`, WRONG, kind, { faults: [fault] }, asSuccess);
}

canary('a row that one pass has missed is deleted', ['deletion'], 'offset', {}, () =>
  patch(StateReader, 'withDoubted', (_self, original, [values]) => original(values, false)),
);

canary('the first pass after a restart deletes a row', ['deletion'], 'offset', { events: ['kill runner'] }, () =>
  patch(Outlet, 'setState', (_self, original, [values, problem]) => original(values, problem)),
);

canary('a row that fails "where" stays', ['equality'], 'WebSocket', {}, () => patch(TopicState, 'exclude', () => {}));

canary('a reconnection counts as resumed', ['equality'], 'event stream', {}, () =>
  patch(Feed, 'opened', (_self, original) => original(true)),
);

canary('replayed deletions do not extend a snapshot', WRONG, 'command', { events: ['kill dispatcher'] }, () =>
  patch(InitialKeys, 'add', (self, original, [key, isRemoval]) => {
    if (!isRemoval || !self.hasBegun) original(key);
    else Reflect.get(self, 'quiet').start(500);
  }),
);

canary('a feed does not reconnect', ['recovery'], 'lines', {}, () =>
  patch(Feed, 'connect', (self, original) => (self.hasWorked ? undefined : original())),
);
