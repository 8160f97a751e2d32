import type { Client, Message } from '@trunkline/subscriber/core';
import { latestOf } from '../../../../subscriber-sdk/dist/client.js';
import { CODE } from './configuration.js';
import type { History } from './model.js';
import type { Stage } from './stage.js';
import type { Row, View, ViewChecker } from './view-checker.js';

/** Time for which a caller waits, in ms. */
const CALL_TIMEOUT = 20_000;

export interface Audience {
  readonly stage: Stage;
  readonly checker: ViewChecker;
  readonly client: Client;
}

/** An application that follows one topic through the real SDK. */
export abstract class Subscriber implements View {
  readonly rows = new Map<string, Row>();
  liveSince = 0;
  status = 'loading';
  hasEnded = false;
  abstract readonly isComplete: boolean;
  protected hasWorked = false;
  private checkAt = 0;

  constructor(
    protected readonly audience: Audience,
    readonly name: string,
    readonly history: History,
  ) {}

  abstract close(): void;

  get isLive(): boolean {
    return this.status === 'live';
  }

  get hasRecovered(): boolean {
    return this.isLive && this.audience.checker.isCurrent(this);
  }

  /** Called after every step. */
  check(now: number): void {
    if (this.isLive && now >= this.checkAt) this.checkAt = this.audience.checker.check(this);
  }

  protected setStatus(status: string, reason: string): void {
    const { stage } = this.audience;
    stage.world.trace(`${this.name} is ${status} ${reason}`);
    if (stage.scenario.password === 'right' && reason.includes('logins are paused'))
      stage.violated('paused logins', `${this.name} is ${status} although the password is right: ${reason}`);
    if (status === 'live' && !this.isLive) this.liveSince = stage.world.now;
    if (status === 'stale' && this.isLive) stage.count('streams that became stale');
    this.status = status;
    this.checkAt = 0;
  }

  /** Applies a value, or with undefined, a tombstone. */
  protected apply(key: string, text: string | undefined): void {
    const { checker, stage } = this.audience;
    const row = text === undefined ? undefined : checker.read(this, key, text);
    const before = this.rows.get(key);
    stage.world.trace(`${this.name} has ${key}@${row?.version ?? 'none'}`);
    if (row !== undefined) this.rows.set(key, row);
    else if (this.rows.delete(key)) checker.removed(this, before!);
    this.hasWorked = true;
    this.checkAt = 0;
  }

  protected ended(reason: string): void {
    const { stage } = this.audience;
    if (this.hasEnded) return;
    this.hasEnded = true;
    this.setStatus('ended', reason);
    if (this.hasWorked) stage.violated('ended', `${this.name} had data, and ended with ${reason}`);
    else stage.count('streams refused before any data');
  }
}

export class TableSubscriber extends Subscriber {
  readonly isComplete = true;
  private readonly table;

  constructor(audience: Audience, name: string, history: History) {
    super(audience, name, history);
    const { client, stage } = audience;
    const request = [CODE, { topic: history.topic }, { decode: (message: Message) => message.text() }] as const;
    // The React hook for a single value uses a table that holds only the latest response.
    const table = stage.scenario.isTable ? client.table(...request) : latestOf(client, ...request);
    this.table = table;
    table.on('change', (keys) => {
      for (const key of keys) this.apply(key, table.get(key));
    });
    table.on('status', (status, reason) => (status === 'ended' ? this.ended(reason) : this.setStatus(status, reason)));
    table.on('error', () => {});
  }

  close(): void {
    this.hasEnded = true;
    void this.table.close();
  }
}

export class PlainSubscriber extends Subscriber {
  readonly isComplete = false;
  private readonly subscription;
  /** The newest version of a value since the last gap. */
  private version: number | undefined = undefined;

  constructor(audience: Audience, name: string, history: History) {
    super(audience, name, history);
    const subscription = audience.client.subscribe(CODE, { params: { topic: history.topic } });
    this.subscription = subscription;
    subscription.on('message', (message) => this.received(message));
    subscription.on('status', ({ state, reason }) => state !== 'ended' && this.setStatus(state, reason));
    subscription.on('accepted', () => this.setStatus(subscription.state, ''));
    subscription.on('gap', ({ reason }) => {
      audience.stage.world.trace(`${name} has a gap (${reason})`);
      audience.stage.count('gaps');
      this.version = undefined;
    });
    subscription.on('end', ({ code, message }) => this.ended(`${code}: ${message}`));
    subscription.on('error', () => {});
  }

  /** A subscription is live before its first message, and then claims nothing. */
  override check(now: number): void {
    if (this.hasWorked) super.check(now);
  }

  close(): void {
    this.hasEnded = true;
    void this.subscription.unsubscribe();
  }

  private received(message: Message): void {
    const { stage } = this.audience;
    const isFirst = !this.hasWorked;
    if (isFirst) this.liveSince = stage.world.now;
    this.apply(message.key, message.removed ? undefined : message.text());
    const version = this.rows.get('')?.version;
    // The first message can be a retained value from before a gap that the subscriber was too late to see.
    if (!stage.scenario.isFeed || version === undefined || isFirst) return;
    if (version > (this.version ?? version) + 1)
      stage.violated('lost', `${this.name} received event ${version} after ${this.version}, without a gap`);
    this.version = Math.max(version, this.version ?? 0);
  }
}

/** Makes one call after the other to a service with `once`. It counts as live while its last call has succeeded. */
export class Caller extends Subscriber {
  readonly isComplete = true;

  constructor(
    audience: Audience,
    name: string,
    history: History,
    private readonly nextCall: () => number,
  ) {
    super(audience, name, history);
    void this.call();
  }

  override get hasRecovered(): boolean {
    return this.isLive;
  }

  override check(): void {}

  close(): void {
    this.hasEnded = true;
  }

  private async call(): Promise<void> {
    const { stage, client, checker } = this.audience;
    const { world } = stage;
    const { history, name } = this;
    const began = world.now;
    const params = { topic: history.topic, call: this.nextCall() };
    world.trace(`${name} makes call ${params.call}`);
    const answer = await client.request(CODE, { params, timeoutMs: CALL_TIMEOUT }).catch((error: Error) => error);
    if (answer instanceof Error) this.setStatus('failed', answer.message);
    else {
      const row = checker.read(this, '', answer.text());
      if (row !== undefined && history.lastHadRow('', row.version) < began)
        stage.violated('outdated', `${name} received an answer from before its call`);
      stage.count('calls answered');
      this.setStatus('live', '');
    }
    world.later(world.dice.between(4000, 8000), () => this.hasEnded || void this.call());
  }
}
