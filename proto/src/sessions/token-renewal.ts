import type { Log } from '../ports.js';
import { conceal } from '../secrets.js';
import { messageOf } from '../thrown.js';
import { MAX_DELAY, Timer, type TimerOwner } from '../timers.js';
import { Type } from '../wire/header.js';
import * as payload from '../wire/payload.js';
import { singleMessage } from '../wire/single-message.js';
import { isWellFormed } from '../wire/text.js';
import type { Session } from './session.js';
import type { SessionContext } from './session-types.js';

export type TokenFunction = () => string | Promise<string>;

/** Time after which a token function that has not returned is called again, in milliseconds. */
export const TOKEN_TIMEOUT = 5000;
/** Minimum interval between renewal attempts, in milliseconds. */
const MIN_DELAY = 200;

/** Calls a token function and passes its token, or the reason why there is none, to `done`. */
export function callTokenFunction(token: TokenFunction, done: (result: string | Error) => void): void {
  const invalid = () => new Error('the token function did not return a valid string');
  const returned = (value: unknown) => done(typeof value === 'string' && isWellFormed(value) ? value : invalid());
  const failed = (error: unknown) => done(new Error(messageOf(error)));
  let result: unknown;
  try {
    result = token();
  } catch (error) {
    failed(error);
    return;
  }
  if (typeof result === 'object') Promise.resolve(result).then(returned, failed);
  else returned(result);
}

/**
 * Replaces the token of one session before the token expires (PROTOCOL.md §25). Each attempt starts when half of the
 * remaining time has passed, so there are several more attempts if one fails or returns a cached token.
 */
export class TokenRenewal implements TimerOwner {
  private readonly timer = new Timer(this);
  /** Time at which the dispatcher ends the session. */
  private deadline = 0;
  private calls = 0;
  /** Number of the latest call whose token was used. The result of an earlier, slower call is outdated. */
  private answered = 0;
  /** The token of the RENEW that the dispatcher has not answered yet. */
  sent: string | undefined = undefined;
  /** Whether a failure has been logged since the last renewal. */
  private warned = false;

  /** @param current The token with which the session was opened. */
  constructor(
    private readonly session: Session,
    private current: string,
    private readonly options: { readonly context: SessionContext; readonly token: TokenFunction; readonly log: Log },
  ) {
    conceal(this, 'current', 'sent', 'options');
  }

  /** Handles EXPIRY. */
  receive({ remainingMs, code, message }: payload.Expiry): void {
    const { sent } = this;
    this.sent = undefined;
    if (code !== '') {
      this.failed(`the dispatcher rejected the new token: ${message}`);
      return;
    }
    this.current = sent ?? this.current;
    this.warned = false;
    this.deadline = this.options.context.clock.now() + remainingMs;
    if (remainingMs === 0) this.stop();
    else this.schedule(MAX_DELAY);
  }

  stop(): void {
    this.options.context.timers.stop(this.timer);
  }

  onTimer(): void {
    // The next attempt is scheduled first, so that it also happens if the token function never returns.
    this.schedule(TOKEN_TIMEOUT);
    const call = ++this.calls;
    callTokenFunction(this.options.token, (result) => this.fetched(call, result));
  }

  private fetched(call: number, result: string | Error): void {
    if (this.session.state !== 'open' || call < this.answered || this.sent !== undefined) return;
    if (result instanceof Error) {
      this.failed(result.message);
      return;
    }
    this.answered = call;
    if (result === this.current) {
      this.schedule(MAX_DELAY);
      return;
    }
    this.sent = result;
    // `send` would leave a copy of the token in the session's encoding buffer.
    this.session.sendEncoded(singleMessage({ type: Type.RENEW }, payload.renew.encode({ token: result })));
  }

  private schedule(maxDelay: number): void {
    const { clock, timers } = this.options.context;
    timers.start(this.timer, Math.min(maxDelay, Math.max(MIN_DELAY, (this.deadline - clock.now()) / 2)));
  }

  private failed(reason: string): void {
    if (!this.warned) this.options.log.warn({ reason }, 'renewing the token failed; still trying');
    this.warned = true;
  }
}
