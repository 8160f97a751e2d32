import { shown, TrunklineError } from '@trunkline/proto/internal';
import type { Handler } from './subscription.js';

/** One service code, or an inclusive range of codes. Codes are integers from 1 to 2^32-1. */
export type Codes = number | { readonly from: number; readonly to: number };

export interface Registration {
  readonly from: number;
  readonly to: number;
  readonly handler: Handler;
  /** Whether `provideTable` has registered the handler. */
  readonly declaresTable: boolean;
  /** Whether the handler needs the field `declared` of its requests. */
  readonly needsDeclaration: boolean;
  /** The ID of the body to which the handler keeps, or 0. */
  readonly bodyId: number;
  /** Whether the handler has waited for `drained` during its initial responses, so that they need no large buffer. */
  waitsForCredit: boolean;
  /** Whether the log has a warning that the handler loses responses. */
  hasWarned: boolean;
}

const LAST_CODE = 0xffffffff;

/** Maps service codes to handlers. Ranges may be nested, and the narrowest range that contains a code wins. */
export class Registrations {
  private readonly single = new Map<number, Registration>();
  private ranges: Registration[] = [];

  /**
   * @throws TrunklineError HANDLER_EXISTS if the codes duplicate or partly overlap another registration, or
   * OPTION_INVALID.
   */
  add(codes: Codes, handler: Handler, declaresTable = false, needsDeclaration = false, bodyId = 0): Registration {
    if (typeof handler !== 'function') throw new TrunklineError('OPTION_INVALID', 'a handler must be a function');
    const { from, to } = typeof codes === 'number' ? { from: codes, to: codes } : codes;
    if (!isCode(from) || !isCode(to) || from > to)
      throw new TrunklineError(
        'OPTION_INVALID',
        `a service code must be an integer 1..${LAST_CODE}, not ${from === to ? shown(from) : `${shown(from)} to ${shown(to)}`}`,
      );
    const registration = {
      from,
      to,
      handler,
      declaresTable,
      needsDeclaration,
      bodyId,
      waitsForCredit: false,
      hasWarned: false,
    };
    if (from === to) {
      if (this.single.has(from)) throw new TrunklineError('HANDLER_EXISTS', `service ${from} already has a handler`);
      this.single.set(from, registration);
      return registration;
    }
    const conflict = this.ranges.find((other) => conflicts(registration, other));
    if (conflict !== undefined) {
      throw new TrunklineError('HANDLER_EXISTS', `services ${conflict.from} to ${conflict.to} already have a handler`);
    }
    this.ranges.push(registration);
    this.ranges.sort((left, right) => left.to - left.from - (right.to - right.from));
    return registration;
  }

  /** Removes a registration. Returns false if it was already removed. */
  remove(registration: Registration): boolean {
    if (registration.from === registration.to) {
      if (this.single.get(registration.from) !== registration) return false;
      return this.single.delete(registration.from);
    }
    const { length } = this.ranges;
    this.ranges = this.ranges.filter((other) => other !== registration);
    return this.ranges.length < length;
  }

  find(code: number): Registration | undefined {
    return this.single.get(code) ?? this.ranges.find(({ from, to }) => from <= code && code <= to);
  }

  all(): Registration[] {
    return [...this.single.values(), ...this.ranges];
  }
}

function isCode(code: unknown): boolean {
  return Number.isInteger(code) && (code as number) >= 1 && (code as number) <= LAST_CODE;
}

/** Returns true if two ranges are equal or partly overlap. Disjoint and nested ranges do not conflict. */
function conflicts(left: Registration, right: Registration): boolean {
  if (left.to < right.from || right.to < left.from) return false;
  if (left.from === right.from && left.to === right.to) return true;
  const inside = left.from >= right.from && left.to <= right.to;
  const around = left.from <= right.from && left.to >= right.to;
  return !inside && !around;
}
