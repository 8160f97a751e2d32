import { show, type Value } from './model.js';
import { DESKS, KEYS, type Stage, TABLES } from './stage.js';

export interface Change {
  readonly value: Value;
  readonly removed: boolean;
}

/** A handler call that follows one table. */
export interface Follower {
  readonly stream: string;
  changed(change: Change): void;
  sourceChanged(): void;
}

/** The data that all providers serve. It keeps changing while no provider is running. */
export class Sources {
  readonly followers = new Set<Follower>();
  /** While the state is `silent`, providers do not call `live()`. While it is `stale`, they report an outage. */
  state: 'working' | 'silent' | 'stale' = 'working';
  /** The probability that a handler call for an answer fails or loses a row. */
  failureRate = 0;
  /** Whether answers may be sent in one burst. */
  hasBursts = true;
  /** Whether providers may load slowly or hang. */
  hasDelays = false;
  /** Whether the next call of the answer handler hangs. */
  hangsNextCall = false;
  /** Time by which every slow load has finished. */
  loadsUntil = 0;
  /** Number of gaps and dropped responses so far. */
  losses = 0;
  /** Number of exceptions of `provideTable` handlers so far. */
  exceptions = 0;
  private readonly lastChanges = new Map<string, Change>();

  constructor(private readonly stage: Stage) {
    for (const stream of TABLES) for (let count = stage.dice.between(0, 8); count > 0; count--) this.change(stream);
  }

  /** The last key is always secret, so that some roles must never learn its name. */
  draw(stream: string, key = this.stage.dice.pick(KEYS)): Value {
    const { dice, model } = this.stage;
    const secret = key === KEYS.at(-1) || dice.chance(0.1);
    return model.create({ stream, key, desk: dice.pick(DESKS), level: dice.between(0, 9), secret });
  }

  /** Sets or deletes a random key. */
  change(stream: string): void {
    const { dice, model } = this.stage;
    const table = model.tableOf(stream);
    const key = dice.pick(KEYS);
    const removed = table.has(key) && dice.chance(0.35);
    const value = removed ? table.get(key)! : this.draw(stream, key);
    model.change(stream, key, removed ? undefined : value);
    this.stage.trace(`${stream} ${removed ? 'deletes' : 'sets'} ${show(value)}`);
    this.publish({ value, removed });
  }

  /** Repeats the last change of every key. */
  repeat(): void {
    for (const change of this.lastChanges.values()) this.publish(change);
  }

  private publish(change: Change): void {
    const { stream, key } = change.value;
    this.lastChanges.set(`${stream} ${key}`, change);
    for (const follower of this.followers) if (follower.stream === stream) follower.changed(change);
  }

  setState(state: Sources['state']): void {
    this.stage.trace(`sources are ${state}`);
    this.state = state;
    if (state === 'stale') this.stage.model.hasHadOutage = true;
    for (const follower of this.followers) follower.sourceChanged();
  }
}
