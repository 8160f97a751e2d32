// A queue consumer that synchronously logs each delivery and confirmed acknowledgement to a file, so that the log
// survives kill -9.
import { openSync, writeSync } from 'node:fs';
import { ZmtpTransport } from 'trunkline/proto/internal/node';
import { connect } from 'trunkline/subscriber';
import { serve } from './serve.js';

serve({
  async run(target: string, code: number, group: string, window: number, journal: string) {
    const file = openSync(journal, 'a');
    const write = (...words: readonly (string | number | bigint)[]) =>
      writeSync(file, `${[process.hrtime.bigint(), group, ...words].join(' ')}\n`);
    const transport = new ZmtpTransport({ reconnectMs: 50, reconnectMaxMs: 150 });
    const client = await connect(target, { limits: { heartbeat: 500 }, transport });
    const consumer = client.consume(code, { group, window, ack: 'manual' }, (message) => {
      const { sequence, deliveries, redelivered } = message;
      write('got', sequence, deliveries, redelivered ? 1 : 0, message.text());
      const ack = () =>
        message.ack().then(
          () => write('acked', sequence),
          () => {},
        );
      // Delay some acknowledgements, so that messages are always in flight.
      if (sequence % 3 === 0) setTimeout(ack, sequence % 30);
      else void ack();
    });
    await consumer.accepted();
  },
});
