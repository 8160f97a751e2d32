import { bodyStart, payload, readU32, Type } from '@trunkline/proto/internal';
import { SimAccess } from '../access.js';
import type { Handle, SeenMessage, Segment } from '../handle.js';
import type { Wire } from '../network.js';
import { Checker, type WireMessage } from './checker.js';

/** Tolerated timer delay in milliseconds, because handling messages can consume virtual time. */
const LATE = 1000;

/** Checks that no client receives data that its role forbids, or any data after its token has expired. */
export class Access extends Checker {
  readonly name = 'access';
  readonly rules = 'Access';
  /** Expiry time of the token in the latest HELLO or RENEW of each connection. */
  private readonly ends = new WeakMap<Wire, number>();

  override received(wire: Wire, { type, batch, at }: WireMessage): void {
    if (type !== Type.HELLO && type !== Type.RENEW) return;
    const codec = type === Type.HELLO ? payload.hello : payload.renew;
    const { token } = codec.decode(batch.subarray(bodyStart(batch, at), at + readU32(batch, at)));
    this.ends.set(wire, SimAccess.endOf(token));
  }

  override sent(wire: Wire, { type, code }: WireMessage): void {
    const { world, awakeSince, access } = this.sim;
    if (type !== Type.RESPONSE && type !== Type.REQUEST) return;
    const end = Math.max(this.ends.get(wire) ?? Number.POSITIVE_INFINITY, awakeSince);
    const { name } = wire.dialler;
    this.check(
      world.now <= end + LATE,
      () => `${name} received a message of service ${code} after its token expired at ${end}`,
    );
    if (type !== Type.REQUEST) return;
    const forbidden = access.roleOf(name).forbidden.includes(code);
    this.check(!forbidden, () => `${name} received a request for service ${code}, which its role may not provide`);
  }

  override accepted(handle: Handle): void {
    const { code } = handle.options;
    const forbidden = this.sim.access.roleOf(handle.owner).forbidden.includes(code);
    this.check(!forbidden, () => `${handle}: accepted although its role forbids the service`);
  }

  override message(handle: Handle, _segment: Segment, { body }: SeenMessage): void {
    const { forbidden, filter } = this.sim.access.roleOf(handle.owner);
    this.check(!forbidden.includes(body.c), () => `${handle}: a message of a forbidden code`);
    this.check(
      filter?.matches(body) ?? true,
      () => `${handle}: received ${JSON.stringify(body)}, which the filter of its role excludes`,
    );
  }
}
