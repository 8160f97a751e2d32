import { createHmac, randomBytes, timingSafeEqual } from 'node:crypto';
import { setTimeout as pause } from 'node:timers/promises';
import { AuthenticationError } from '../authentication-error.js';
import { type PasswordHash, parsePasswordHash } from './password-hash.js';

/** Maximum number of slow checks that may wait, for one client address and in total. */
const MAX_WAITING_PER_ADDRESS = 32;
/**
 * @limit Waiting password checks | {count MAX_WAITING_PER_ADDRESS} per address, {count} in total | A user's first login
 * fails with AMQP error 320 or status 429.
 */
const MAX_WAITING = 256;
/**
 * Pause after a wrong password, as a multiple of the time that its check took. Password guessing can therefore use at
 * most a quarter of a CPU core.
 */
const IDLE_FACTOR = 3;
/** Checks are overloaded while one has waited for longer than an AMQP handshake may take, in ms. */
const OVERDUE = 10_000;
/** Under overload, the checks that a login has asked for within this time go first, in ms. */
const RECENT = 2000;

interface Check {
  readonly key: string;
  readonly address: string;
  readonly result: Promise<boolean>;
  readonly queuedAt: number;
  /** Time of the latest login that needs the check. */
  askedAt: number;
  /** Resolves with false if a slow hash has shown the password to be wrong. */
  run(): Promise<boolean>;
  reject(error: Error): void;
}

const busy = (): AuthenticationError => {
  const reason = 'too many password checks are waiting';
  return new AuthenticationError(reason, { message: `${reason}: retry later`, retryable: true });
};

/**
 * Compares passwords with their hashes. Slow hashes run one at a time in the thread pool, and client addresses take
 * turns, so that one client's guesses can neither use up the CPU nor lock other clients out. A check still runs after
 * its client has left, because the result serves the retry.
 */
export class PasswordChecker {
  private readonly secret = randomBytes(32);
  /**
   * An HMAC of the correct password for each slow hash that has matched once. Later logins of that user skip the slow
   * hash, which matters because the management API sends the password with every request.
   */
  private readonly verified = new Map<string, Buffer>();
  /** The checks that have not finished, by hash and password. Connections that log in together share one check. */
  private readonly pending = new Map<string, Check>();
  /** The waiting checks by client address, in the order of the addresses' turns. */
  private readonly waiting = new Map<string, Check[]>();
  private running = false;

  /** Forgets the passwords of all hashes except the given ones. */
  retain(hashes: ReadonlySet<string>): void {
    for (const hash of this.verified.keys()) if (!hashes.has(hash)) this.verified.delete(hash);
  }

  /** @throws AuthenticationError if too many checks are waiting. */
  async matches(password: string, text: string, address: string): Promise<boolean> {
    const hash = parsePasswordHash(text);
    if (hash?.slow !== true) return hash?.matches(password) ?? false;
    const mac = createHmac('sha256', this.secret).update(text).update(password).digest();
    const known = this.verified.get(text);
    if (known !== undefined) return timingSafeEqual(known, mac);
    const check = this.pending.get(mac.toString('hex')) ?? this.enqueue(address, { hash, text, password, mac });
    check.askedAt = performance.now();
    return check.result;
  }

  private enqueue(
    address: string,
    { hash, text, password, mac }: { hash: PasswordHash; text: string; password: string; mac: Buffer },
  ): Check {
    const queue = this.waiting.get(address) ?? [];
    if (queue.length >= MAX_WAITING_PER_ADDRESS) this.makeRoom(queue);
    else if (this.pending.size >= MAX_WAITING) this.makeRoom([...this.waiting.values()].flat());
    const key = mac.toString('hex');
    let resolve!: (matches: boolean) => void;
    let reject!: Check['reject'];
    const result = new Promise<boolean>((...settle) => {
      [resolve, reject] = settle;
    });
    const run = async () => {
      const known = this.verified.get(text);
      const matches =
        known === undefined ? await hash.matches(password).catch(() => false) : timingSafeEqual(known, mac);
      if (matches) this.verified.set(text, mac);
      this.pending.delete(key);
      resolve(matches);
      return matches || known !== undefined;
    };
    const now = performance.now();
    const check = { key, address, result, queuedAt: now, askedAt: now, run, reject };
    queue.push(check);
    this.pending.set(key, check);
    this.waiting.set(address, queue);
    if (!this.running) void this.run();
    return check;
  }

  /** Rejects one of the checks whose logins are all overdue. @throws AuthenticationError if there is none. */
  private makeRoom(checks: readonly Check[]): void {
    const now = performance.now();
    const check = checks.find(({ askedAt }) => now - askedAt > OVERDUE);
    if (check === undefined) throw busy();
    this.dequeue(check);
    this.pending.delete(check.key);
    check.reject(busy());
  }

  private dequeue(check: Check): void {
    const queue = this.waiting.get(check.address)!;
    queue.splice(queue.indexOf(check), 1);
    if (queue.length === 0) this.waiting.delete(check.address);
  }

  /** @param followsGuess Keeps the plain order, so that guessing cannot starve the logins that have waited longer. */
  private next(followsGuess: boolean): Check {
    const now = performance.now();
    const checks = [...this.waiting.values()].flat();
    if (followsGuess || checks.every(({ queuedAt }) => now - queuedAt <= OVERDUE)) return checks[0]!;
    return checks.find(({ askedAt }) => now - askedAt < RECENT) ?? checks[0]!;
  }

  private async run(): Promise<void> {
    this.running = true;
    for (let isWrong = false; this.waiting.size > 0;) {
      const check = this.next(isWrong);
      this.dequeue(check);
      const start = performance.now();
      isWrong = !(await check.run());
      if (isWrong) await pause((performance.now() - start) * IDLE_FACTOR, undefined, { ref: false });
      // Reinserting the address gives it the last turn.
      const queue = this.waiting.get(check.address);
      this.waiting.delete(check.address);
      if (queue !== undefined) this.waiting.set(check.address, queue);
    }
    this.running = false;
  }
}
