import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import type { TrunklineError } from '@trunkline/subscriber';
import type { App, Workload } from '../app/app.js';
import { call } from '../app/http.js';
import { newId, record, repeat } from '../app/record.js';

const CODE = 1090;
/** On a busy machine, a restart can outlast the default timeout. */
const timeoutMs = 60_000;
/** The HTTP failures that guarantee that the command has not started. */
const NOT_STARTED = /^\S+ (Error: connect |(429|503|504) |.*"retryable": ?true)/;

interface Order {
  readonly workload: string;
  /** Identifies the attempt. */
  readonly id: string;
  readonly ms: number;
}

let orders = 0;
const orderOf = (workload: string, id: string): Order => ({ workload, id, ms: (++orders * 370) % 2001 });

async function sendWithSdk(app: App, scheme: 'tcp' | 'ws'): Promise<void> {
  const workload = `streams/${scheme}-command`;
  const client = await app.client(scheme, undefined, app.settings.commandsTo);
  repeat(workload, async (id) => {
    const answer = await app.subscriberSdk
      .command(client, CODE, { params: orderOf(workload, id), timeoutMs })
      .catch((error: TrunklineError) => {
        if (error.retryable) record({ type: 'declined', workload, id, error: String(error) });
        throw error;
      });
    assert.deepEqual(answer.json(), { id });
  });
}

/** Each request is an attempt of its own. The next dispatcher gets one only if the previous one has not started. */
function sendWithHttp(app: App): void {
  const workload = 'streams/http-command';
  repeat(workload, async (id) => {
    const order = { ...orderOf(workload, id) };
    const mayRetry = (error: string) => {
      if (!NOT_STARTED.test(error)) return false;
      record({ type: 'declined', workload, id: order.id, error });
      order.id = newId();
      return true;
    };
    const options = { hosts: app.settings.commandsTo, mayRetry, key: randomUUID };
    const { body } = await call(app, '/services/orders/request?timeout=20s', order, options);
    assert.deepEqual(body, { id: order.id });
  });
}

/** Commands of up to 2 seconds over TCP, WebSocket and HTTP. */
export const commands: Workload = {
  area: 'streams',
  services: () => [{ code: CODE, name: 'orders', serves: 'commands', deadline: '15s' }],

  async provider(shared, app) {
    // Commands are not forwarded, and the shared provider knows neither the spare node nor a second central dispatcher.
    const { isCluster, dispatchers, spare } = app.settings;
    const reachesAll = spare === undefined && (isCluster || dispatchers.length === 1);
    const provider = reachesAll ? shared : await app.publisher(true, dispatchers.concat(spare ?? []));
    if (provider !== shared) app.onStop.push(() => provider.stop());
    provider.provideCall(CODE, ({ params }) => {
      const { workload, id, ms } = params as Order;
      record({ type: 'executed', workload, id });
      return sleep(ms, { id });
    });
  },

  async clients(_user, app) {
    for (const scheme of ['tcp', 'ws'] as const) await sendWithSdk(app, scheme);
    sendWithHttp(app);
  },
};
