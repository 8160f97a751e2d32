// Every link of node a carries 400 kB/s: pushes from node b, a stream to node b, and the log of replicated queues.
// The load is three times that for a while, and then 60% of it. All options have their defaults.
// Needs an idle machine, because this process carries the links' traffic.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { type TestContext, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { NatsServer } from '../support/nats-server.js';
import { post } from '../support/posts.js';
import { LIMIT, type NodeRow } from '../support/process-cluster.js';
import { freePort, ProcessSystem } from '../support/process-system.js';
import { pushed } from '../support/pushed.js';
import { requires } from '../support/requirements.js';
import { ThinLink } from '../support/thin-link.js';
import { until } from '../support/wait.js';

const [PUSHED, RECORDED, BUSY, CALL, QUEUE, ARCHIVE] = [1, 2, 3, 4, 5, 6];
const MEMORY_LIMIT = 256 * 1024 * 1024;
const CAPACITY = 400_000;
const BODY = JSON.stringify('x'.repeat(20_000));
/** The duration of the overload, the time allowed for recovery, and the time for which service must then be normal, in ms. */
const [OVERLOAD, RECOVERY, STEADY] = [20_000, 15_000, 10_000];
/** An attempt that takes longer is not normal service, in ms. */
const SLOW = 2000;

/** Starts operations at a multiple of their share of a link, and retries each twice, like a backend. */
class Load {
  factor = 0.6;
  readonly attempts: { readonly name: string; readonly endedAt: number; readonly outcome: string }[] = [];
  private isOver = false;

  constructor(private readonly t: TestContext) {
    t.after(() => (this.isOver = true));
  }

  /** @param perSecond The rate that fills the link. */
  repeat(perSecond: number, start: (id: number) => void): void {
    let [due, count, last] = [0, 0, performance.now()];
    const timer = setInterval(() => {
      const now = performance.now();
      // Like the links, the load makes up for at most a second of a stall.
      due += this.factor * perSecond * Math.min(1, (now - last) / 1000);
      for (last = now; due >= 1 && !this.isOver; due--) start(++count);
    }, 20);
    this.t.after(() => clearInterval(timer));
  }

  offer(name: string, perSecond: number, attempt: (id: number) => Promise<string>): void {
    this.repeat(perSecond, async (id) => {
      for (let retry = 0; retry <= 2 && !this.isOver; retry++) {
        const since = performance.now();
        const outcome = await attempt(id).catch((error) => String(error.code ?? error));
        this.note(name, outcome, performance.now() - since);
        if (outcome === 'ok') return;
        await sleep(500 * (retry + 1));
      }
    });
  }

  note(name: string, outcome: string, took = 0): void {
    this.attempts.push({
      name,
      endedAt: performance.now(),
      outcome: outcome === 'ok' && took > SLOW ? 'slow' : outcome,
    });
  }

  /** Returns the distinct workloads and outcomes of a period. */
  outcomes(from: number, to = Number.POSITIVE_INFINITY): string[] {
    const within = this.attempts.filter(({ endedAt }) => endedAt >= from && endedAt < to);
    return [...new Set(within.map(({ name, outcome }) => `${name} ${outcome}`))].sort();
  }
}

const statusOf = async (url: string) => {
  const { status } = await post(url, BODY);
  return status < 300 ? 'ok' : String(status);
};

const peakOf = ({ dispatcher }: ProcessSystem) =>
  1024 * Number(/VmHWM:\s+(\d+)/.exec(readFileSync(`/proc/${dispatcher.pid}/status`, 'utf8'))![1]);

for (const kind of ['value', 'events'] as const) {
  test(
    `a cluster recovers from an overload of its links, with a busy stream of ${kind}`,
    requires('nats-server', 'linux'),
    async (t) => {
      await using nats = await NatsServer.start();
      const ports = [await freePort(), await freePort()] as const;
      using link = await ThinLink.start(ports[0]);
      using logLink = await ThinLink.start(Number(new URL(nats.url).port));
      const node = (name: string, port: number, advertised: number, url: string) =>
        ProcessSystem.start({
          listen: [`tcp://127.0.0.1:${port}`],
          http: '127.0.0.1:0',
          session: {},
          dataDirectory: 'data',
          memory: { limit: MEMORY_LIMIT },
          services: [
            { code: PUSHED, ...pushed },
            { code: RECORDED, ...pushed, record: ARCHIVE },
            { code: BUSY, ...(kind === 'value' ? { keep: 'last' } : { serves: 'events' }) },
            { code: CALL, serves: 'calls', deadline: '10s' },
            { code: QUEUE, kind: 'queue' },
            { code: ARCHIVE, kind: 'queue' },
          ],
          cluster: {
            name: 'test',
            node: name,
            nats: [url],
            address: `tcp://127.0.0.1:${advertised}`,
            home: ['a'],
            replicas: 1,
          },
        });
      await using a = await node('a', ports[0], link.port, `nats://127.0.0.1:${logLink.port}`);
      await using b = await node('b', ports[1], ports[1], nats.url);
      const [atA, atB] = [a, b].map((each) => each.logs('HTTP port open')[0]!.http);
      const isSettled = async () =>
        (await b.list<NodeRow & { share: number }>('nodes')).filter(({ share, behind }) => share === 100 && !behind)
          .length === 2;
      await until(isSettled, 'both nodes have their streams', LIMIT);
      await until(async () => (await statusOf(`${atB}/queues/${QUEUE}`)) === 'ok', 'the queues are open', LIMIT);
      const userOfA = async (code: number) => {
        let user = 0;
        const isAtA = async () => {
          await post(`${atB}/services/${code}/publish?params.user=${++user}`, '0');
          const rows = await a.list<{ code: number; node: string }>('streams');
          return rows.some((row) => row.code === code && row.node === 'a');
        };
        await until(isAtA, 'a stream is at node a', LIMIT);
        return `/services/${code}/publish?params.user=${user}`;
      };
      const [pushPath, recordPath] = [await userOfA(PUSHED), await userOfA(RECORDED)];

      const load = new Load(t);
      const provider = await a.publisher({ limits: {} });
      provider.provideCall(CALL, () => 1);
      provider.provide(BUSY, (subscription) =>
        load.repeat(CAPACITY / 2000, () => subscription.respond('x'.repeat(1950))),
      );
      const client = await b.client({ limits: {} });
      const busy = client.subscribe(BUSY, {}, () => {
        // Events are not skipped, so their backlog takes as long as the link needs for it.
        if (kind === 'value') load.note('stream', busy.state === 'live' ? 'ok' : busy.state);
      });
      await until(() => busy.state === 'live', 'the stream is live', LIMIT);
      for (const wire of [link.up, link.down, logLink.up]) wire.rate = CAPACITY;
      const perSecond = CAPACITY / BODY.length;
      load.offer('push', perSecond, () => statusOf(`${atB}${pushPath}`));
      load.offer('post', perSecond / 2, (id) => statusOf(`${atA}/queues/${QUEUE}?id=${id}`));
      load.offer('recording', perSecond / 2, () => statusOf(`${atA}${recordPath}`));
      load.offer('call', 3, (id) => client.request(CALL, { params: id, timeoutMs: 5000 }).then(() => 'ok'));

      const run = async (factor: number, ms: number) => {
        const from = performance.now();
        load.factor = factor;
        await until(
          () => load.attempts.length > 0 && load.attempts.at(-1)!.endedAt > from + ms,
          'the phase ends',
          ms + LIMIT,
        );
        return from;
      };
      await run(0.6, 3000);
      const beganAt = await run(3, OVERLOAD);
      const endedAt = await run(0.6, RECOVERY + STEADY);

      const during = load.outcomes(beganAt, endedAt);
      const lastTrouble = load.attempts.findLast(({ outcome }) => outcome !== 'ok')!;
      const peaks = [a, b].map(peakOf);
      t.diagnostic(`during the overload: ${during.join(', ')}`);
      t.diagnostic(
        `last trouble: ${lastTrouble.name} ${lastTrouble.outcome} after ${Math.round(lastTrouble.endedAt - endedAt)} ms`,
      );
      t.diagnostic(`peak memory: ${peaks.map((bytes) => Math.round(bytes / 1024 / 1024)).join(' and ')} MiB`);
      for (const name of ['push', 'post', 'recording'])
        assert.ok(during.includes(`${name} 429`), `no ${name} was refused`);
      assert.ok(!during.includes('call TIMEOUT'), 'a call has timed out');
      const normal = ['call', 'post', 'push', 'recording', ...(kind === 'value' ? ['stream'] : [])];
      assert.deepEqual(
        load.outcomes(endedAt + RECOVERY),
        normal.map((name) => `${name} ok`),
      );
      assert.ok(Math.max(...peaks) < MEMORY_LIMIT, `${peaks} bytes`);
      load.factor = 0;
      await until(() => busy.state === 'live', 'the stream has caught up', LIMIT);
    },
  );
}
