// Keeps subscriptions and consumers running during a reload, and compares those that end with the effects of its plan.
import assert from 'node:assert/strict';
import type { Client } from '@trunkline/subscriber';
import { until } from '../../support/wait.js';
import { type Settings, TOKENS, USER_TOKENS } from './configuration-pairs.js';
import type { Connect, Effect } from './observed-plan.js';

const LOSS = /: (\d+) (?:subscription|consumer)s? ends? with (?:FORBIDDEN|UNAUTHENTICATED)/;

export class RunningClients {
  private readonly clients: Client[] = [];
  /** The code of each subscription and consumer that has ended for lack of access. */
  private readonly denied: number[] = [];

  /** Uses the entries that have the same kind in both files. The others end whatever the access settings say. */
  static async start(connect: Connect, first: Settings, second: Settings): Promise<RunningClients> {
    const running = new RunningClients();
    const isQueue = ({ kind }: Settings['services'][number]) => kind === 'queue';
    const kept = first.services.filter((entry) =>
      second.services?.some((other) => other.code === entry.code && isQueue(other) === isQueue(entry)),
    );
    // An open dispatcher ignores tokens, so it cannot predict what a client's token will allow.
    const isOpen = first.access === undefined && !first.tokens?.length;
    for (const token of isOpen ? [''] : ['', ...TOKENS, ...USER_TOKENS]) {
      const client = await connect(token);
      if (client === undefined) continue;
      client.on('error', () => {});
      running.clients.push(client);
      for (const entry of kept) running.use(client, entry.code, isQueue(entry));
      await client.queues.list().catch(() => {});
    }
    running.denied.length = 0;
    return running;
  }

  private use(client: Client, code: number, isQueue: boolean): void {
    const ended = (end: { code: string }) => {
      if (end.code === 'FORBIDDEN' || end.code === 'UNAUTHENTICATED') this.denied.push(code);
    };
    if (isQueue) client.consume(code, { group: null, start: 'latest' }, () => {}).on('end', ended);
    for (const account of isQueue ? [] : ['own', 'other']) {
      const subscription = client.subscribe(code, { params: { account } }, () => {});
      subscription.on('error', () => {});
      subscription.on('end', ended);
    }
  }

  /** Returns the number of ended subscriptions and consumers, which must be exactly those of the plan. */
  async assertPlanned(effects: readonly Effect[]): Promise<number> {
    const planned = effects.flatMap(({ code, text }) => Array<number>(Number(LOSS.exec(text)?.[1] ?? 0)).fill(code!));
    await until(() => this.denied.length >= planned.length, 'the planned losses have happened');
    // The dispatcher answers in order, so an unplanned end arrives before this answer.
    await Promise.all(this.clients.map((client) => client.queues.list().catch(() => {})));
    assert.deepEqual(this.denied.sort(), planned.sort(), 'the codes at which clients have lost their access');
    return planned.length;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.clients.map((client) => client.close()));
  }
}
