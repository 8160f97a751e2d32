import { OFFSET, payload, readU32, Type } from '@trunkline/proto/internal';
import type { Wire } from '../network.js';
import type { WireMessage } from './checker.js';

/** The traffic of one upstream subscription on one connection. */
export class UpstreamRecord {
  requests = 0;
  lastRequest = 0;
  /** Start of the step that sent the first REQUEST since the last NOT_PROVIDED, or 0 if no REQUEST has been sent. */
  askedSince = 0;
  /** Start of the step that decided to send the last REQUEST. The clock can advance before the message is sent. */
  askedFrom = 0;
  lastProbe = 0;
  probes = 0;
  /** Time of the provider's last message for this subscription, or 0 if there was none. */
  heard = 0;
  /** True if the provider answered NOT_PROVIDED and no REQUEST has been sent since. */
  waiting = false;
}

/** Upper bound on the number of generations in one run. */
const GENERATIONS = 2 ** 20;

/** Records REQUEST and PROBE messages and the providers' replies, by connection, line ID and generation. */
export class WireLedger {
  private readonly wires = new WeakMap<Wire, Map<number, UpstreamRecord>>();

  record(wire: Wire, line: number, generation: number): UpstreamRecord {
    let records = this.wires.get(wire);
    if (records === undefined) {
      records = new Map();
      this.wires.set(wire, records);
    }
    const key = line * GENERATIONS + (generation % GENERATIONS);
    let record = records.get(key);
    if (record === undefined) {
      record = new UpstreamRecord();
      records.set(key, record);
    }
    return record;
  }

  sent(wire: Wire, { type, line, generation }: WireMessage, now: number, stepBegan: number): void {
    if (type !== Type.REQUEST && type !== Type.PROBE) return;
    const record = this.record(wire, line, generation);
    if (type === Type.PROBE) {
      record.probes++;
      record.lastProbe = now;
    } else {
      if (record.askedSince === 0) record.askedSince = stepBegan;
      record.requests++;
      record.lastRequest = now;
      record.askedFrom = stepBegan;
      record.waiting = false;
    }
  }

  received(wire: Wire, message: WireMessage, now: number): void {
    const { type, line, generation, batch, at } = message;
    switch (type) {
      case Type.ACCEPTED:
      case Type.STATUS:
      case Type.RESPONSE:
      case Type.PROBE_REPLY:
      case Type.PROBE:
      case Type.END: {
        const record = this.record(wire, line, generation);
        record.heard = now;
        record.waiting = false;
        return;
      }
      case Type.WITHDRAW:
        // After a WITHDRAW, any subscription of the connection may be requested again.
        for (const record of this.wires.get(wire)?.values() ?? []) record.waiting = true;
        return;
      case Type.REFUSED:
        if (payload.readPayload(payload.refused, batch, at).code === 'NOT_PROVIDED') {
          const record = this.record(wire, line, generation);
          record.waiting = true;
          record.askedSince = 0;
        }
    }
  }
}

/** Calls `each` for every message of a batch. */
export function messagesOf(batch: Uint8Array, each: (message: WireMessage) => void): void {
  for (let at = 0; at < batch.length; at += readU32(batch, at)) {
    each({
      type: batch[at + OFFSET.type]!,
      code: readU32(batch, at + OFFSET.code),
      line: readU32(batch, at + OFFSET.line),
      generation: readU32(batch, at + OFFSET.generation),
      batch,
      at,
    });
  }
}
