// A queue consumer that the test controls. It acknowledges messages either automatically or when the test calls `ack`.
import { ZmtpTransport } from 'trunkline/proto/internal/node';
import { type Client, connect, type QueueMessage, TrunklineError } from 'trunkline/subscriber';
import { serve } from './serve.js';

export interface Got {
  readonly sequence: number;
  readonly body: string;
  readonly deliveries: number;
  readonly redelivered: boolean;
}

let client: Client;
const held: QueueMessage[] = [];
const got: Got[] = [];
let auto = false;

serve({
  async open(target: string) {
    const transport = new ZmtpTransport({ reconnectMs: 50, reconnectMaxMs: 150 });
    client = await connect(target, { limits: { heartbeat: 500 }, transport });
  },
  async consume(code: number, group: string, window: number, acks: boolean) {
    auto = acks;
    const consumer = client.consume(code, { group, window, ack: 'manual' }, (message) => {
      const { sequence, deliveries, redelivered } = message;
      got.push({ sequence, body: message.text(), deliveries, redelivered });
      if (auto) void message.ack().catch(() => {});
      else held.push(message);
    });
    await consumer.accepted();
  },
  /** Acknowledges the oldest `count` held messages. Resolves with `ok` or an error code for each message. */
  ack: (count: number) =>
    Promise.all(
      held.splice(0, count).map((message) =>
        message.ack().then(
          () => 'ok',
          (error) => (error instanceof TrunklineError ? error.code : String(error)),
        ),
      ),
    ),
  report: (): { got: Got[]; held: number } => ({ got, held: held.length }),
  close: () => client.close(),
});
