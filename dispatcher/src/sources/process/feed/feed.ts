import type { Verdict } from '../error-rules.js';
import { type Effect, type Repeatable, reactionTo, verdictOf } from '../failures.js';
import type { Outlet } from '../outlet.js';
import { SourceError, type SourceParts, Timeout } from '../source.js';
import { RENEWING, Renewal } from './renewal.js';
import type { TopicState } from './topic-state.js';

/** A connection with messages that has lasted this long resets the backoff, in ms. */
const STABLE_AFTER = 1000;
/** The same for a connection without messages, unless `silence` is shorter. */
const QUIETLY_STABLE_AFTER = 30_000;

/** The streams that a feed serves. */
export interface FeedOutput {
  readonly outlets: readonly Outlet[];
  /** The stream, if there is exactly one. */
  readonly sole: Outlet | undefined;
  /** The topics that need their state again, and the callback for a new one. */
  readonly torn?: readonly TopicState[];
  onTorn?: () => void;
  /** Reports an outage, or with undefined, that messages can arrive. */
  setProblem(problem: string | undefined): void;
  /** Prepares for a connection that does not resume the previous one. */
  restart(): void;
  gap(): void;
  close(): void;
}

/** What one kind of feed adds: an HTTP response or a running command. */
export interface FeedReader {
  readonly effect?: Effect;
  /** Opens a connection and reads it to its end. Resolves with undefined if the upstream has ended it without an error. */
  read(signal: AbortSignal): Promise<Verdict | undefined>;
  /** Returns the delay after a number of consecutive failures, in ms. */
  delayAfter(failures: number): number;
  /** Makes the next connection begin with the state. Returns false if it might repeat events instead. */
  prepareRenewal?(isTable: boolean): boolean;
}

interface Setting extends SourceParts {
  readonly service: Repeatable;
  /** Time without any data after which the connection is replaced, in ms. */
  readonly silence: number | undefined;
}

/** Keeps one connection open that sends its messages unasked, and reports its outages and losses to the streams. */
export class Feed {
  isConnected = false;
  private readonly reconnect: Timeout;
  private readonly silence: Timeout;
  private readonly renewal: Renewal;
  private controller = new AbortController();
  private isClosed = false;
  private openedAt: number | undefined = undefined;
  private hasConnected = false;
  private hasMessages = false;
  private failures = 0;

  constructor(
    private readonly reader: FeedReader,
    private readonly output: FeedOutput,
    private readonly setting: Setting,
  ) {
    const { timers } = setting.context;
    this.reconnect = new Timeout(timers, () => void this.connect());
    this.silence = new Timeout(timers, () => this.fellSilent());
    this.renewal = new Renewal(setting.context, () => this.renew());
    output.onTorn = () => this.renewal.schedule();
  }

  /** Whether the request is known to be valid. */
  get hasWorked(): boolean {
    return this.hasConnected || this.output.outlets.some((outlet) => outlet.hasWorked);
  }

  /** @param isUrgent Whether the connection exists already. Otherwise the streams that start together can join first. */
  start(isUrgent = false): void {
    if (isUrgent) void this.connect();
    else this.reconnect.start(0);
  }

  /** Ends the backoff, because the cause of the failures may have passed. */
  retryNow(): void {
    if (this.reconnect.active) this.reconnect.start(0);
  }

  /** Ends the current connection as a failure. */
  abort(error: SourceError): void {
    this.controller.abort(error);
  }

  close(): void {
    this.isClosed = true;
    this.reconnect.stop();
    this.renewal.stop();
    this.silence.stop();
    this.abort(new SourceError('the stream was closed'));
    this.output.close();
  }

  /**
   * Notes that messages can arrive.
   * @param isResumed Whether the connection continues exactly where the previous one has ended.
   */
  opened(isResumed: boolean): void {
    const { output, setting } = this;
    // A stream that a reload or a takeover has moved here has missed the messages in between too.
    const hasMissed = this.hasWorked || output.outlets.some(({ wasMoved, isInherited }) => wasMoved || isInherited);
    this.isConnected = true;
    this.hasConnected = true;
    this.openedAt = setting.context.clock.now();
    setting.statistics.succeeded();
    if (!isResumed) output.restart();
    // The gap goes first, so that a value from before the outage is never live.
    if (hasMissed && !isResumed) output.gap();
    output.setProblem(undefined);
  }

  /** Notes that the upstream starts over within the connection, as a command does that reconnects by itself. */
  startOver(): void {
    if (this.hasMessages) this.opened(false);
  }

  /** Starts the wait for the next data, which lasts at least `shortest` ms. */
  expectData(shortest = 0): void {
    const { silence } = this.setting;
    if (silence !== undefined && !this.isClosed) this.silence.start(Math.max(shortest, silence));
  }

  suspendSilence(): void {
    this.silence.stop();
  }

  /** Notes a message. A connection with a single stream waits for the dispatcher instead of dropping the next ones. */
  handled(): Promise<void> | undefined {
    this.hasMessages = true;
    const sending = this.output.sole?.sending();
    return sending && this.waitFor(sending);
  }

  /** Waits for backpressure to end, which is not silence of the upstream. */
  async waitFor(sending: Promise<void>): Promise<void> {
    this.silence.stop();
    await sending;
    this.expectData();
  }

  private renew(): boolean {
    const { torn = [] } = this.output;
    const { once, retry } = this.setting.service;
    if (torn.length === 0 || once || retry === false) return false;
    if (!this.reader.prepareRenewal?.(torn.some(({ isTable }) => isTable))) return false;
    if (this.isConnected) this.abort(new SourceError(RENEWING));
    return true;
  }

  private fellSilent(): void {
    const { statistics, service, silence } = this.setting;
    const error = new SourceError(`no data for ${silence! / 1000} s`);
    // A command can take seconds to exit, and its stream must not stay live meanwhile.
    if (!service.once) this.output.setProblem(statistics.reason(error.message));
    this.abort(error);
  }

  private async connect(): Promise<void> {
    this.controller = new AbortController();
    this.openedAt = undefined;
    this.hasMessages = false;
    const { signal } = this.controller;
    let verdict: Verdict | undefined;
    try {
      verdict = await this.reader.read(signal);
      signal.throwIfAborted();
    } catch (error) {
      verdict = verdictOf(signal.aborted ? signal.reason : error, 'connection lost');
    }
    this.isConnected = false;
    this.silence.stop();
    this.controller.abort();
    if (!this.isClosed) this.ended(verdict);
  }

  private ended(verdict: Verdict | undefined): void {
    const { output, hasMessages } = this;
    const { context, statistics, service, silence = QUIETLY_STABLE_AFTER } = this.setting;
    if (verdict === undefined && service.once) {
      for (const outlet of output.outlets) void outlet.complete();
      return;
    }
    const lasted = this.openedAt === undefined ? -1 : context.clock.now() - this.openedAt;
    const isStable =
      lasted >= Math.min(silence, QUIETLY_STABLE_AFTER) ||
      (hasMessages && (verdict === undefined || lasted >= STABLE_AFTER));
    const { problem = 'the source ended the stream' } = verdict ?? {};
    // Many servers end a response after a fixed time, and expect the client to reconnect.
    const reason = verdict === undefined && isStable ? statistics.reason(problem) : statistics.failed(problem);
    const isProven = this.hasWorked || output.outlets.some(({ isResumed }) => isResumed);
    const reaction = verdict === undefined ? 'retry' : reactionTo(verdict, isProven, service, this.reader.effect);
    for (const outlet of output.outlets) {
      if (reaction === 'refuse') outlet.refuse(reason);
      // An answer cannot continue in a second response.
      else if (reaction === 'fail' || (service.once && outlet.hasDelivered)) outlet.fail(reason);
    }
    if (this.isClosed || reaction !== 'retry') return;
    output.setProblem(reason);
    if (isStable) this.failures = 0;
    this.reconnect.start(this.reader.delayAfter(++this.failures));
  }
}
