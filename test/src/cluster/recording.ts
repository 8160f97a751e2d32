import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Client } from '@trunkline/subscriber';
import { eventFor, postLines } from '../support/posts.js';
import { LIMIT } from '../support/process-cluster.js';
import { until } from '../support/wait.js';

const USERS = Array.from({ length: 40 }, (_, user) => user);
const POSTERS = 4;
const POST_INTERVAL_MS = 40;
const QUEUE = 41;

export const recordedPushes = [
  { code: 1, push: true, params: { properties: { user: { type: 'integer' } } }, record: QUEUE },
  { code: QUEUE, kind: 'queue' as const },
];

export const untilReady = (url: string): Promise<void> =>
  until(async () => (await fetch(`${url}/readyz`)).ok, `${url} is ready`, LIMIT);

/** Posts numbered events to the streams of `recordedPushes`, through all nodes in turn. */
export class ContinuousPosts implements AsyncDisposable {
  private readonly accepted = USERS.map((): number[] => []);
  private readonly posters: Promise<void>[];
  private refused = 0;
  private isOver = false;

  /** @param urls The HTTP addresses of the running nodes, which the test updates. */
  constructor(private readonly urls: ReadonlyMap<string, string>) {
    this.posters = Array.from({ length: POSTERS }, (_, at) => this.run(USERS.filter((user) => user % POSTERS === at)));
  }

  private async run(users: readonly number[]): Promise<void> {
    for (let round = 1; !this.isOver; round++) {
      await sleep(POST_INTERVAL_MS);
      const url = [...this.urls.values()][(round + users[0]!) % this.urls.size];
      if (url === undefined) continue;
      const events = users.map((user) => eventFor(user, [user, round]));
      const reply = await postLines(`${url}/services/1/publish`, events).catch(() => undefined);
      if (reply !== undefined && !reply.sequences?.some((sequence) => sequence !== null)) this.refused++;
      for (const [at, sequence] of reply?.sequences?.entries() ?? [])
        if (sequence !== null) this.accepted[users[at]!]!.push(round);
    }
  }

  /** Waits until every stream has accepted further events. */
  advance(count = 3): Promise<void> {
    const goals = this.accepted.map(({ length }) => length + count);
    return until(() => this.accepted.every(({ length }, user) => length >= goals[user]!), 'posts are accepted', LIMIT);
  }

  /** Waits until further posts have been answered without any accepted event. */
  untilRefused(): Promise<void> {
    const goal = this.refused + POSTERS;
    return until(() => this.refused >= goal, 'posts are refused', LIMIT);
  }

  /** Stops posting, and checks that the queue has each accepted event once and in order. Returns their number. */
  async assertRecorded(client: Pick<Client, 'consume'>, { mayRepeat = false } = {}): Promise<number> {
    await this.advance();
    await this[Symbol.asyncDispose]();
    const stored = USERS.map((): number[] => []);
    client.consume(QUEUE, { group: 'g' }, (message) => {
      const [user, round] = message.json() as [number, number];
      if (!mayRepeat || !stored[user]!.includes(round)) stored[user]!.push(round);
    });
    const hasLast = (rounds: number[], user: number) => stored[user]!.includes(rounds.at(-1)!);
    await until(() => this.accepted.every(hasLast), 'the last events are stored', LIMIT);
    for (const [user, rounds] of this.accepted.entries()) {
      // The event of a post without an answer may have been stored too.
      assert.deepEqual(
        stored[user]!.filter((round) => rounds.includes(round)),
        rounds,
      );
    }
    return this.accepted.flat().length;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.isOver = true;
    await Promise.all(this.posters);
  }
}
