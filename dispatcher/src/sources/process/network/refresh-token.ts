import { hash } from 'node:crypto';
import { SerialQueue } from '../../../core/serial-queue.js';
import { type SourceContext, SourceError } from '../source.js';
import type { StoredState } from '../stored-state.js';
import type { CookieJar } from './cookies.js';

/** A refresh token, and the number of rotations that lead to it from the configured one. */
interface Version {
  readonly rotations: number;
  readonly text: string;
}

/** The last use of a refresh token. */
export interface Term {
  /** Unix time in ms. */
  readonly usedAt: number;
  /** The lifetime from then on that the server has stated, in ms. */
  readonly stated?: number | undefined;
}

export interface AccessToken {
  readonly value: string | CookieJar;
  readonly issuedAt: number;
  readonly renewAt: number;
  readonly expiresAt: number;
}

/** A source that uses a refresh token. */
export interface Holder {
  readonly saved: StoredState;
}

const byRunner = new WeakMap<SourceContext, RefreshTokens>();

/** The refresh tokens of one runner. Sources that are configured with the same token share its successors. */
export class RefreshTokens {
  private readonly tokens = new Map<string, RefreshToken>();
  private isClosed = false;

  static of(context: SourceContext): RefreshTokens {
    return byRunner.getOrInsertComputed(context, () => new RefreshTokens());
  }

  /** Returns the token for a configuration. The holder must release it. */
  hold(holder: Holder, url: string, configured: string): RefreshToken {
    // The saved name lacks the URL, so that a token survives a move of the token endpoint.
    const name = `refresh-token-${hash('sha256', configured).slice(0, 32)}`;
    const key = `${url} ${name}`;
    const owner = { isClosed: () => this.isClosed, onUnused: () => this.tokens.delete(key) };
    const token = this.tokens.getOrInsertComputed(key, () => new RefreshToken(name, configured, owner));
    token.holders.add(holder);
    return token;
  }

  /** Refuses further token requests, and resolves when those in progress have ended and their tokens are saved. */
  async close(): Promise<void> {
    this.isClosed = true;
    await Promise.all([...this.tokens.values()].map((token) => token.settled()));
  }
}

/** A refresh token that the server may rotate. Such a server accepts only the newest token, and only once. */
export class RefreshToken {
  readonly holders = new Set<Holder>();
  /** The newest access token and the configuration that requested it. Some servers revoke its predecessors. */
  lastIssued: { readonly definition: object; readonly token: AccessToken } | undefined = undefined;
  private newest: Version;
  private readonly requests = new SerialQueue();
  private pending = 0;

  constructor(
    private readonly name: string,
    configured: string,
    private readonly owner: { isClosed(): boolean; onUnused(): void },
  ) {
    this.newest = { rotations: 0, text: configured };
  }

  release(holder: Holder): void {
    this.read(holder);
    this.holders.delete(holder);
    this.forgetIfUnused();
  }

  /**
   * Runs a token request with the newest token, after all earlier requests. The request must await `rotate` if its
   * answer has a refresh token.
   * @param reuse Returns a result that makes the request unnecessary.
   */
  use<T>(
    user: Holder,
    request: (text: string, rotate: (text: string) => Promise<void>) => Promise<T>,
    reuse?: () => T | undefined,
  ) {
    this.pending++;
    const result = this.requests.run(async () => {
      if (this.owner.isClosed() || !this.holders.has(user)) throw new SourceError('the source was closed');
      this.update();
      // A source that a reload has added or renamed has saved nothing yet.
      await this.save([user]);
      const reused = reuse?.();
      if (reused !== undefined) return reused;
      const send = () => {
        // A runner that was frozen must not replace the token that its successor has requested meanwhile.
        const requestedAt = Date.now();
        return request(this.newest.text, async (text) => {
          if (text === this.newest.text) return;
          this.newest = { rotations: this.newest.rotations + 1, text };
          await this.save([user, ...this.holders], requestedAt);
        });
      };
      return user.saved.spend(() => this.update().rotations, send);
    });
    user.saved.hold(result);
    return result.finally(() => {
      this.pending--;
      this.forgetIfUnused();
    });
  }

  /** Undefined until the token is used with a known lifetime. */
  termOf({ saved }: Holder): Term | undefined {
    const text = saved.get(`${this.name} term`);
    return text === undefined ? undefined : JSON.parse(text);
  }

  saveTerm({ saved }: Holder, term: Term): Promise<void> {
    return saved.save(`${this.name} term`, JSON.stringify(term), term.usedAt);
  }

  settled(): Promise<void> {
    return this.requests.run(async () => {});
  }

  private savedIn(saved: StoredState): Version {
    const [, rotations = 0, text = ''] = /^(\d+) (.*)$/s.exec(saved.get(this.name) ?? '') ?? [];
    return { rotations: Number(rotations), text };
  }

  private update(): Version {
    for (const holder of this.holders) this.read(holder);
    return this.newest;
  }

  /** Another runner, or an earlier process, may have rotated the token. */
  private read({ saved }: Holder): void {
    const version = this.savedIn(saved);
    if (version.rotations > 0 && version.rotations >= this.newest.rotations) this.newest = version;
  }

  private async save(holders: readonly Holder[], date?: number): Promise<void> {
    const { rotations, text } = this.newest;
    const states = [...new Set(holders.map(({ saved }) => saved))];
    const outdated = states.filter((saved) => this.savedIn(saved).rotations < rotations);
    await Promise.all(outdated.map((saved) => saved.save(this.name, `${rotations} ${text}`, date)));
  }

  private forgetIfUnused(): void {
    if (this.holders.size === 0 && this.pending === 0) this.owner.onUnused();
  }
}
