// The kept outcomes of consecutive calls of one origin. Objects that outlive their call are expensive to collect, so the
// usual outcome is stored as bytes. That saves a fifth of the dispatcher's CPU time per call.
import { keyOf, readU32, writeU32 } from '@trunkline/proto/internal';
import type { Ending } from '../../providers/upstream.js';

/** Estimated memory overhead per page, per request and per outcome that is kept as an object, in bytes. */
const OVERHEAD = { page: 800, request: 32, object: 400 };
const MAX_PACKED = 1024;
/** A packed outcome starts with its code, and the lengths of its params and result. */
const HEADER = 12;
const COMPLETED: Ending = { code: 'COMPLETED', message: '' };

export interface CallOutcome {
  readonly code: number;
  /** With one character per byte. */
  readonly params: string;
  /** The last response of a successful run. */
  readonly result: Uint8Array | undefined;
  /** Whether other responses have preceded the result. */
  readonly isPartial: boolean;
  readonly ending: Ending;
}

/** An outcome that owns its result, and that the requests of several pages may share. */
export class SharedOutcome implements CallOutcome {
  readonly code: number;
  readonly params: string;
  readonly result: Uint8Array | undefined = undefined;
  readonly isPartial: boolean;
  readonly ending: Ending;
  private uses = 0;

  constructor({ code, params, result, isPartial, ending }: CallOutcome) {
    this.code = code;
    this.params = params;
    this.result = result && new Uint8Array(result);
    this.isPartial = isPartial;
    this.ending = ending;
  }

  private get size(): number {
    return OVERHEAD.object + this.params.length + this.ending.message.length + (this.result?.length ?? 0);
  }

  /** Returns the bytes that this use adds. */
  retain(): number {
    return this.uses++ === 0 ? this.size : 0;
  }

  /** Returns the bytes that are freed. */
  release(): number {
    return --this.uses === 0 ? this.size : 0;
  }
}

export function canBePacked({ params, result, isPartial, ending }: CallOutcome): boolean {
  const isUsual = ending.code === 'COMPLETED' && ending.message === '' && ending.exit === undefined;
  return isUsual && !isPartial && params.length + result!.length <= MAX_PACKED;
}

export class OutcomePage {
  readonly ids: (number | string)[] = [];
  /** The ID of the session that carried each request to its run, or that has last been sent its outcome. */
  readonly sessions: number[] = [];
  /** A number is an offset in `packed`. */
  private readonly outcomes: (SharedOutcome | number)[] = [];
  private packed: Uint8Array;
  private used = 0;

  /** @param capacity The expected bytes of packed outcomes. */
  constructor(
    readonly origin: string,
    readonly openedAt: number,
    capacity: number,
  ) {
    this.packed = new Uint8Array(capacity);
  }

  get packedBytes(): number {
    return this.used;
  }

  /** The memory use without shared outcomes. */
  get size(): number {
    return OVERHEAD.page + OVERHEAD.request * this.ids.length + this.packed.length;
  }

  /** Returns the bytes that this adds. An outcome that is no `SharedOutcome` must pass `canBePacked`. */
  add(id: number | string, session: number, outcome: CallOutcome): number {
    const before = this.size;
    const isShared = outcome instanceof SharedOutcome;
    this.ids.push(id);
    this.sessions.push(session);
    this.outcomes.push(isShared ? outcome : this.pack(outcome));
    return this.size - before + (isShared ? outcome.retain() : 0);
  }

  private pack({ code, params, result }: CallOutcome): number {
    const at = this.used;
    this.used += HEADER + params.length + result!.length;
    if (this.used > this.packed.length) {
      const larger = new Uint8Array(Math.max(this.used, 2 * at));
      larger.set(this.packed);
      this.packed = larger;
    }
    const { packed } = this;
    writeU32(packed, at, code);
    writeU32(packed, at + 4, params.length);
    writeU32(packed, at + 8, result!.length);
    for (let index = 0; index < params.length; index++) packed[at + HEADER + index] = params.charCodeAt(index);
    packed.set(result!, at + HEADER + params.length);
    return at;
  }

  outcomeAt(index: number): CallOutcome {
    const at = this.outcomes[index]!;
    if (typeof at !== 'number') return at;
    const { packed } = this;
    const resultAt = at + HEADER + readU32(packed, at + 4);
    const result = packed.slice(resultAt, resultAt + readU32(packed, at + 8));
    const params = keyOf(packed, at + HEADER, resultAt);
    return { code: readU32(packed, at), params, result, isPartial: false, ending: COMPLETED };
  }

  /** Returns the bytes that are freed. */
  release(): number {
    let freed = this.size;
    for (const outcome of this.outcomes) if (typeof outcome !== 'number') freed += outcome.release();
    return freed;
  }
}
