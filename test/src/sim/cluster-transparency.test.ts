// A subscriber sees the same events at a standalone dispatcher, at a stream's owner node and at any other node.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { TrunklineError } from '@trunkline/proto';
import type { Subscription as Served } from '@trunkline/publisher/core';
import type { Client, Subscription } from '@trunkline/subscriber/core';
import type { SimProcess } from '../support/simulated-runtime.js';
import { record, ScriptedCluster, SETTLED } from './scripted-cluster.js';

/** One run of a scenario. The provider is connected to node `a` only, which therefore owns all streams. */
class Stage {
  /** The events of each subscription, followed by the notes of the scenario. */
  readonly events: string[][] = [];
  readonly notes: string[] = [];
  /** The provider's subscriptions, oldest first. */
  readonly served: Served[] = [];
  open = 0;
  lastClient!: SimProcess;

  constructor(
    readonly system: ScriptedCluster,
    private readonly node: string,
  ) {}

  async provide(handler: (subscription: Served) => unknown = () => {}): Promise<SimProcess> {
    const process = this.system.provide(['a'], 1, (subscription) => {
      this.served.push(subscription);
      this.open++;
      subscription.signal.addEventListener('abort', () => this.open--);
      return handler(subscription);
    });
    await this.system.wait(1500);
    return process;
  }

  async subscribe(options: Parameters<Client['subscribe']>[1] = {}): Promise<Subscription> {
    const { client, process } = this.system.client(this.node);
    this.lastClient = process;
    const subscription = client.subscribe(1, options);
    this.events.push(record(subscription));
    await this.system.wait(200);
    return subscription;
  }

  /** Lets the provider act on its newest subscription. */
  async act(action: (subscription: Served) => unknown): Promise<void> {
    this.system.world.later(0, () => action(this.served.at(-1)!));
    await this.system.wait(200);
  }

  async noteOpenAfter(ms: number): Promise<void> {
    await this.system.wait(ms);
    this.notes.push(`${this.open} of ${this.served.length} open`);
  }
}

interface Scenario {
  readonly what: string;
  readonly service?: object;
  play(stage: Stage): Promise<unknown>;
  /** The events of each subscription, and the notes. */
  readonly sees: readonly string[];
}

const keys =
  (...names: string[]) =>
  (subscription: Served) => {
    for (const key of names) subscription.respond(key, { key });
  };

const scenarios: Scenario[] = [
  {
    what: 'a stream without linger ends with its last subscriber',
    service: { linger: '0s' },
    async play(stage) {
      await stage.provide((subscription) => void subscription.respond('state'));
      (await stage.subscribe()).close();
      await stage.noteOpenAfter(200);
      await stage.subscribe();
    },
    sees: ['accepted, live, state, end CLOSED', 'accepted, live, state', '0 of 1 open'],
  },
  {
    what: 'a stream lingers once for the configured time',
    service: { linger: '3s' },
    async play(stage) {
      await stage.provide();
      (await stage.subscribe()).close();
      await stage.noteOpenAfter(2800);
      await stage.noteOpenAfter(400);
    },
    sees: ['accepted, live, end CLOSED', '1 of 1 open, 0 of 1 open'],
  },
  {
    what: 'a late subscriber gets no key that a restarted provider has dropped',
    service: { keep: 'lastPerKey' },
    async play(stage) {
      const first = await stage.provide(keys('stays', 'goes'));
      await stage.subscribe();
      stage.events.length = 0;
      first.kill();
      await stage.provide(keys('stays', 'new'));
      await stage.system.wait(30_000);
      await stage.subscribe();
    },
    sees: ['accepted, live, stays, new'],
  },
  {
    what: 'a late subscriber is told that keys were evicted',
    service: { keep: { lastPerKey: 2 } },
    async play(stage) {
      await stage.provide(keys('x', 'y', 'z'));
      stage.system.client('a').client.subscribe(1, {}, () => {});
      await stage.system.wait(200);
      await stage.subscribe();
      await stage.subscribe();
    },
    sees: ['accepted, live, gap 0 history, y, z', 'accepted, live, gap 0 history, y, z'],
  },
  {
    what: 'tombstones and the ring are replayed',
    service: { keep: { ring: 2 } },
    async play(stage) {
      await stage.provide(keys('x', 'y'));
      await stage.subscribe();
      await stage.act((subscription) => subscription.respond('', { key: 'x', removed: true }));
      await stage.subscribe();
    },
    sees: ['accepted, live, x, y, -x', 'accepted, live, y, -x'],
  },
  {
    what: "a provider's reports about its source are passed on",
    async play(stage) {
      await stage.provide();
      await stage.subscribe();
      await stage.act((subscription) => subscription.stale('feed down'));
      await stage.subscribe();
      await stage.act((subscription) => subscription.live());
      await stage.act((subscription) => subscription.gap());
      await stage.act((subscription) => subscription.respond('x'));
    },
    sees: [
      'accepted, live, stale: feed down, gap 0 source, live, gap 0 source, x',
      'accepted, stale: feed down, gap 0 source, live, gap 0 source, x',
    ],
  },
  {
    what: 'a source that is down from the start makes the stream stale',
    service: { keep: 'last' },
    async play(stage) {
      await stage.provide((subscription) => void subscription.stale('feed down'));
      await stage.subscribe();
      await stage.act((subscription) => subscription.respond('x'));
    },
    sees: ['accepted, stale: feed down, live, x'],
  },
  {
    what: 'staleAfter marks a silent stream once',
    service: { staleAfter: '2s' },
    async play(stage) {
      await stage.provide();
      await stage.subscribe();
      await stage.system.wait(5000);
      await stage.act((subscription) => subscription.respond('x'));
    },
    sees: ['accepted, live, stale: no response for 2 s, live, x'],
  },
  {
    what: 'retry resubscribes after a retryable failure',
    service: { retry: { initialDelay: '1s' } },
    async play(stage) {
      await stage.provide((subscription) => {
        if (stage.served.length === 1) throw new TrunklineError('REFUSED', 'busy', { retryable: true });
        subscription.respond('x');
      });
      await stage.subscribe();
      await stage.noteOpenAfter(3000);
    },
    sees: ['accepted, stale: busy, gap 0 history, live, x', '1 of 2 open'],
  },
  {
    what: 'a retryable refusal without retry ends the request',
    async play(stage) {
      await stage.provide((subscription) => void subscription.refuse('REFUSED', 'busy', true));
      await stage.subscribe();
    },
    sees: ['end REFUSED'],
  },
  {
    what: 'cache answers repeated requests until the answer expires',
    service: { cache: '2s', deadline: '1h' },
    async play(stage) {
      await stage.provide(() => `answer ${stage.served.length}`);
      await stage.subscribe();
      await stage.subscribe();
      await stage.system.wait(2000);
      await stage.subscribe();
    },
    sees: [
      'accepted, live, answer 1, end COMPLETED',
      'accepted, live, answer 1, end COMPLETED',
      'accepted, live, answer 2, end COMPLETED',
    ],
  },
  {
    what: 'cache replays an answer of several responses although the service retains only the last',
    service: { cache: '2s', deadline: '1h', keep: 'last' },
    async play(stage) {
      await stage.provide((subscription) => {
        keys('x', 'y')(subscription);
        subscription.end();
      });
      await stage.subscribe();
      await stage.subscribe();
    },
    sees: ['accepted, live, x, y, end COMPLETED', 'accepted, live, x, y, end COMPLETED'],
  },
  {
    what: 'a params schema refuses invalid params and fills in defaults',
    service: { params: { type: 'object', properties: { depth: { type: 'integer', default: 5 } } } },
    async play(stage) {
      await stage.provide((subscription) => void subscription.respond(JSON.stringify(subscription.params)));
      await stage.subscribe({ params: { depth: 'deep' } });
      await stage.subscribe({ params: {} });
      await stage.subscribe({ params: { depth: 5 } });
      await stage.noteOpenAfter(0);
    },
    sees: ['end PARAMS_INVALID', 'accepted, live, {"depth":5}', 'accepted, live', '1 of 1 open'],
  },
  ...['2s', '100ms'].map((resendAfter) => ({
    what: `waiting subscribers are notified of a missing, then an unresponsive provider, with resendAfter ${resendAfter}`,
    service: { resendAfter, resendCap: resendAfter },
    async play(stage: Stage) {
      // Without a provider, the requests are spread over both nodes. Some move when the provider connects.
      for (let params = 0; params < 6; params++) await stage.subscribe({ params });
      await stage.system.wait(5000);
      const provider = await stage.provide(() => new Promise(() => {}));
      await stage.system.wait(5000);
      provider.kill();
      await stage.system.wait(30_000);
    },
    sees: Array(6).fill('waiting NOT_PROVIDED, waiting TIMEOUT, waiting NOT_PROVIDED'),
  })),
  {
    what: 'a filter selects responses',
    async play(stage) {
      await stage.provide();
      await stage.subscribe({ filter: 'key == "y"' });
      await stage.act(keys('x', 'y', 'z'));
    },
    sees: ['accepted, live, y'],
  },
  {
    what: 'a subscriber that returns after its stream was closed gets a gap',
    service: { keep: 'last', linger: '0s' },
    async play(stage) {
      await stage.provide((subscription) => void subscription.respond(`run ${stage.served.length}`));
      await stage.subscribe();
      const { network } = stage.system;
      for (const node of stage.system.nodes.keys()) network.block(stage.lastClient.name, node);
      await stage.noteOpenAfter(60_000);
      network.heal();
      await stage.system.wait(30_000);
      stage.events[0] = stage.events[0]!.flatMap((event) => /^(run \d|gap 0)/.exec(event)?.[0] ?? []);
    },
    sees: ['run 1, gap 0, run 2', '0 of 1 open'],
  },
];

const places = [
  { place: 'a standalone dispatcher', nodes: ['a'] },
  { place: 'the owner node', nodes: ['b', 'a'] },
  { place: 'another node', nodes: ['a', 'b'] },
];

for (const { what, service, play, sees } of scenarios) {
  test(`${what}, at every node`, async () => {
    const seen: Record<string, string[]> = {};
    for (const { place, nodes } of places) {
      const system = new ScriptedCluster([{ code: 1, ...service }], nodes.length === 1);
      for (const node of nodes) await system.start(node);
      await system.wait(SETTLED);
      const stage = new Stage(system, nodes.at(-1)!);
      await play(stage);
      seen[place] = [...stage.events, stage.notes].filter(({ length }) => length > 0).map((list) => list.join(', '));
    }
    assert.deepEqual(seen, Object.fromEntries(places.map(({ place }) => [place, sees])));
  });
}
