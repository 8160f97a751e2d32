import { randomBytes } from 'node:crypto';
import { OFFSET, payload, singleMessage, type Transport, Type } from 'trunkline/proto/internal';
import { openTransport } from 'trunkline/proto/internal/node';
import type { ConnectOptions, QueueMessage } from 'trunkline/subscriber';
import { bytesOf, messagesOf, type WireMessage } from '../wire.js';
import { type Command, Driver } from './driver.js';

/** Returns the bytes that replace a message, or undefined to leave the message unchanged. */
type Change = (message: WireMessage) => Uint8Array | undefined;

/** A CREDIT that every receiver ignores. Replacing a message with it keeps the batch counts right. */
const NOTHING = singleMessage({ type: Type.CREDIT });

const without = (type: number) => (message: WireMessage) => (message.type === type ? NOTHING : undefined);

/** Changes fields in the payload of one message type. */
function patched<T>(type: number, codec: payload.Codec<T>, fields: (value: T) => Partial<T>): Change {
  return (message) => {
    if (message.type !== type) return undefined;
    const value = codec.decode(message.body);
    const { code, line, generation, sequence } = message;
    return singleMessage({ type, code, line, generation, sequence }, codec.encode({ ...value, ...fields(value) }));
  };
}

function changed(batch: Uint8Array, change: Change | undefined): Uint8Array {
  if (change === undefined) return batch;
  return Buffer.concat(messagesOf(batch).map((message) => change(message) ?? bytesOf(message)));
}

/** A driver whose SDK seems to write or read messages wrongly. */
class WireFault extends Driver {
  constructor(private readonly changes: { readonly writes?: Change; readonly reads?: Change }) {
    super();
  }

  protected override connectOptions(command: Command): ConnectOptions {
    const { writes, reads } = this.changes;
    const real = openTransport();
    const dial: Transport['dial'] = (address, events) => {
      const link = real.dial(address, {
        ...events,
        onBatch: (from, batch) => events.onBatch(from, changed(batch, reads)),
      });
      const send = link.send.bind(link);
      return Object.assign(link, { send: (batch: Uint8Array) => send(changed(batch, writes)) });
    };
    const transport = { dial, listen: real.listen.bind(real), close: () => real.close() };
    return { ...super.connectOptions(command), transport };
  }
}

class RawParams extends Driver {
  protected override paramsOf({ params }: Command): unknown {
    return params === undefined ? undefined : Buffer.from(params);
  }
}

class SilentGaps extends Driver {
  protected override write(event: string, id: number, fields?: object): void {
    if (event !== 'gap') super.write(event, id, fields);
  }
}

class EarlyAcks extends Driver {
  protected override async handle(id: number, message: QueueMessage): Promise<void> {
    super.handle(id, message).catch(() => {});
  }
}

/** Gives every REQUEST for line 1 the next generation, so that the SDK never recognizes a repetition. */
function forgetfulProvider(): Driver {
  let generation = 0;
  return new WireFault({
    reads(message) {
      if (message.type !== Type.REQUEST || message.line !== 1) return undefined;
      const bytes = bytesOf(message);
      bytes.writeUInt32LE(++generation, OFFSET.generation);
      return bytes;
    },
  });
}

export interface Fault {
  /** The name of the case that must fail. */
  readonly caughtBy: string;
  /** The reason that the case must give. */
  readonly reason: RegExp;
  driver(): Driver;
}

/** Drivers with one deliberate fault each, which show that the cases detect faults. */
export const faults: Record<string, Fault> = {
  'miscounts its batches': {
    caughtBy: 'session: announces its limits in HELLO and sends heartbeats',
    reason: /M-25: HEARTBEAT counts 1 batches, not 0/,
    driver: () =>
      new WireFault({
        writes: patched(Type.HEARTBEAT, payload.heartbeat, ({ batches }) => ({ batches: batches + 1 })),
      }),
  },
  'ignores RESET': {
    caughtBy: 'session: reconnects after RESET',
    reason: /timed out waiting for HELLO/,
    driver: () => new WireFault({ reads: without(Type.RESET) }),
  },
  'treats every BYE as retryable': {
    caughtBy: 'subscriber: fails its subscriptions after a BYE that is not retryable',
    reason: /expected "error" \{"code":"KICKED"\}/,
    driver: () => new WireFault({ reads: patched(Type.BYE, payload.bye, () => ({ retryable: true })) }),
  },
  'sends params as they were written': {
    caughtBy: 'subscriber: encodes params canonically',
    reason: /the params of the fixture "true"/,
    driver: () => new RawParams(),
  },
  'grants no credit': {
    caughtBy: 'subscriber: grants credit over three windows',
    reason: /timed out waiting for "message"/,
    driver: () => new WireFault({ writes: without(Type.CREDIT) }),
  },
  'resubscribes from the start': {
    caughtBy: 'subscriber: resumes after its last response',
    reason: /expected "message" \{"body":"three"\}/,
    driver() {
      const start = { from: payload.StartFrom.KEPT, sequence: 0, epoch: new Uint8Array() };
      return new WireFault({ writes: patched(Type.REQUEST, payload.request, () => ({ start })) });
    },
  },
  'hides gaps': {
    caughtBy: 'subscriber: reports a gap and starts over in another epoch',
    reason: /expected "gap"/,
    driver: () => new SilentGaps(),
  },
  'takes every END for a completion': {
    caughtBy: 'subscriber: treats an unknown end code as a failure',
    reason: /expected "error" .* but got \{"event":"done"/,
    driver: () => new WireFault({ reads: patched(Type.END, payload.end, () => ({ code: 'COMPLETED' })) }),
  },
  'takes an incomplete answer for a whole one': {
    caughtBy: 'subscriber: fails an answer that lacks responses',
    reason: /expected "error" .* but got \{"event":"done"/,
    driver: () => new WireFault({ reads: patched(Type.ACCEPTED, payload.accepted, () => ({ answer: false })) }),
  },
  'calls an incomplete table live': {
    caughtBy: 'table: is not live until a snapshot is complete and has no gap',
    reason: /the table was live with/,
    driver: () => new WireFault({ reads: without(Type.GAP) }),
  },
  'starts a handler for every REQUEST': {
    caughtBy: 'provider: starts one handler for a repeated REQUEST',
    reason: /the handler was started for line\/generation 1\/1|unexpected \{"event":"stopped"/,
    driver: forgetfulProvider,
  },
  'ignores CANCEL': {
    caughtBy: 'provider: stops the handler on CANCEL',
    reason: /timed out waiting for "stopped"/,
    driver: () => new WireFault({ reads: without(Type.CANCEL) }),
  },
  'responds without credit': {
    caughtBy: 'provider: waits for credit',
    reason: /M-35: data was sent/,
    driver: () => new WireFault({ reads: patched(Type.WELCOME, payload.welcome, () => ({ credit: 2 ** 30 })) }),
  },
  'publishes without credit': {
    caughtBy: 'publisher: waits for credit',
    reason: /M-35: data was sent/,
    driver: () => new WireFault({ reads: patched(Type.WELCOME, payload.welcome, () => ({ credit: 2 ** 30 })) }),
  },
  'changes its instance ID with every session': {
    caughtBy: 'publisher: stores a message once when its confirmation is lost',
    reason: /expected "done" \{"sequence":1\}/,
    driver: () => new WireFault({ writes: patched(Type.HELLO, payload.hello, () => ({ instance: randomBytes(16) })) }),
  },
  'acknowledges before the handler returns': {
    caughtBy: 'consumer: delivers bodies and meta, and acknowledges when the handler returns',
    reason: /the SDK acknowledged/,
    driver: () => new EarlyAcks(),
  },
  'ignores RECALL': {
    caughtBy: 'consumer: drops recalled messages',
    reason: /expected "delivery" \{"body":"four"\}/,
    driver: () => new WireFault({ reads: without(Type.RECALL) }),
  },
};
