import { createHmac, randomBytes, timingSafeEqual } from 'node:crypto';
import { setTimeout as pause } from 'node:timers/promises';
import { AuthenticationError } from '../authentication-error.js';
import { type PasswordHash, parsePasswordHash } from './password-hash.js';

/** Maximum number of slow checks that may wait, for one client address and in total. */
const MAX_WAITING_PER_ADDRESS = 32;
const MAX_WAITING = 256;
/**
 * Pause after a wrong password, as a multiple of the time that its check took. Password guessing can therefore use at
 * most a quarter of a CPU core.
 */
const IDLE_FACTOR = 3;

/** Runs a queued password check. Resolves with false if the password was wrong. */
type Check = () => Promise<boolean>;

/**
 * Compares passwords with their hashes. Slow hashes run one at a time in the thread pool, and client addresses take
 * turns, so that one client's guesses can neither use up the CPU nor lock other clients out.
 */
export class PasswordChecker {
  private readonly secret = randomBytes(32);
  /**
   * An HMAC of the correct password for each slow hash that has matched once. Later logins of that user skip the slow
   * hash, which matters because the management API sends the password with every request.
   */
  private readonly verified = new Map<string, Buffer>();
  /** The checks that have not finished, by hash and password. Connections that log in together share one check. */
  private readonly pending = new Map<string, Promise<boolean>>();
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
    return this.pending.get(mac.toString('hex')) ?? this.enqueue(address, { hash, text, password, mac });
  }

  private enqueue(
    address: string,
    { hash, text, password, mac }: { hash: PasswordHash; text: string; password: string; mac: Buffer },
  ): Promise<boolean> {
    const queue = this.waiting.get(address) ?? [];
    if (queue.length >= MAX_WAITING_PER_ADDRESS || this.pending.size >= MAX_WAITING) {
      throw new AuthenticationError('too many password checks are waiting', { retryable: true });
    }
    const result = new Promise<boolean>((resolve) => {
      queue.push(async () => {
        const known = this.verified.get(text);
        const matches =
          known === undefined ? await hash.matches(password).catch(() => false) : timingSafeEqual(known, mac);
        if (matches) this.verified.set(text, mac);
        this.pending.delete(mac.toString('hex'));
        resolve(matches);
        return matches || known !== undefined;
      });
    });
    this.pending.set(mac.toString('hex'), result);
    this.waiting.set(address, queue);
    if (!this.running) void this.run();
    return result;
  }

  private async run(): Promise<void> {
    this.running = true;
    for (const [address, queue] of this.waiting) {
      const start = performance.now();
      if (!(await queue.shift()!())) await pause((performance.now() - start) * IDLE_FACTOR, undefined, { ref: false });
      // Reinserting the address moves it to the end of the iteration.
      this.waiting.delete(address);
      if (queue.length > 0) this.waiting.set(address, queue);
    }
    this.running = false;
  }
}
