import type { Provider, Subscription } from '@trunkline/publisher/core';
import { DeclaredFeed } from './declared-feed.js';
import { Feed, respond, type TableFeed } from './feed.js';
import type { Run, Value } from './model.js';
import type { Style } from './scenario.js';
import type { Sources } from './sources.js';
import { CODES, type Stage } from './stage.js';

/** A row of this size makes a long answer overflow the buffer of a provider with a small window. */
const LARGE_ROW = 1200;
const ignore = () => {};

type Request = Pick<Subscription, 'params' | 'signal'>;

const streamOf = ({ params }: Request) => (params as { stream: string }).stream;

/** The handlers of one provider process. They report to the model what they send. */
export class ModelProvider {
  readonly feeds = new Set<TableFeed>();
  /** Number of handler calls that have not ended. */
  running = 0;
  isResponsive = true;

  /** @param reportsLive Whether the provider calls `live()` regularly. */
  constructor(
    readonly stage: Stage,
    readonly sources: Sources,
    readonly reportsLive: boolean,
    readonly style: Style = 'careful',
  ) {}

  serve(provider: Pick<Provider, 'provide' | 'provideTable'>): void {
    if (this.style === 'declared') provider.provideTable(CODES.table, (table) => new DeclaredFeed(this, table).start());
    else provider.provide(CODES.table, (subscription) => new Feed(this, subscription).start());
    provider.provide(CODES.answer, (subscription) => this.answer(subscription));
    provider.provide(CODES.visit, (subscription) => void this.startRun(subscription));
  }

  startRun(subscription: Request): Run {
    const { stage } = this;
    const run = stage.model.startRun(streamOf(subscription));
    const name = `run of ${run.stream} from ${Math.round(run.startedAt)}`;
    stage.trace(name);
    this.running++;
    subscription.signal.addEventListener('abort', () => {
      stage.trace(`${name} is over: ${subscription.signal.reason.code}`);
      this.running--;
      run.downSince = Math.min(run.downSince, stage.now());
    });
    return run;
  }

  setResponsive(isResponsive: boolean): void {
    this.isResponsive = isResponsive;
    for (const feed of this.feeds) feed.reportHealth();
  }

  private answer(subscription: Subscription): unknown {
    const { stage, sources } = this;
    const { dice } = stage;
    const run = this.startRun(subscription);
    if (sources.hangsNextCall) return this.hang(subscription, run);
    const isCareless = this.style === 'careless';
    const size = isCareless && sources.hasBursts && dice.chance(0.3) ? LARGE_ROW : undefined;
    const count = dice.pick([0, 1, 1, 2, 3, 6, 6, 14]);
    const ending = dice.pick(count === 0 ? ['end', 'exit'] : ['final', 'end', 'exit']);
    const pause = sources.hasBursts ? dice.pick([0, 0, 20, 90]) : 90;
    let troubleAt = dice.chance(sources.failureRate) ? dice.between(0, count) : -1;
    let row: Value | undefined;
    const next = (): void => {
      if (subscription.over) return;
      if (run.rows.length === troubleAt) {
        troubleAt = -1;
        if (this.makeTrouble(subscription, run)) return;
      }
      if (run.rows.length >= count) {
        run.isComplete = true;
        subscription.end(ending === 'exit' ? { exit: 0 } : {});
        return;
      }
      row ??= sources.draw(run.stream);
      const final = ending === 'final' && run.rows.length === count - 1;
      const isSent = respond(subscription, row, { final }, size);
      if (!isSent && !isCareless) {
        subscription.drained().then(next, ignore);
        return;
      }
      if (!isSent) {
        stage.model.disturb('dropped response', ['answer']);
        stage.model.count('responses dropped from answers');
      }
      stage.trace(`${run.stream} row ${row.id} (${row.key} ${row.desk} ${row.level} ${row.secret}) ${final}`);
      run.rows.push(row);
      run.isComplete = final;
      row = undefined;
      if (pause === 0) next();
      else stage.later(pause, next);
    };
    if (dice.chance(0.5)) next();
    else stage.later(dice.between(1, 100), next);
    return undefined;
  }

  /** Never returns, and ignores the signal. */
  private hang(subscription: Subscription, run: Run): unknown {
    this.sources.hangsNextCall = false;
    const never = new Promise(ignore);
    const how = this.stage.dice.pick(['unanswered', 'progress', 'generator']);
    this.stage.trace(`${run.stream} hangs: ${how}`);
    if (how === 'progress') {
      run.rows.push(this.sources.draw(run.stream));
      respond(subscription, run.rows[0]!, {});
    }
    async function* rows() {
      yield await never;
    }
    return how === 'generator' ? rows() : never;
  }

  /** Fails an answer and returns true, or loses one of its rows. */
  private makeTrouble(subscription: Subscription, run: Run): boolean {
    const { dice, model } = this.stage;
    model.disturb('provider failure', ['answer']);
    if (dice.chance(0.7)) return subscription.end({ code: 'REFUSED', retryable: dice.chance(0.8) });
    this.stage.trace(`${run.stream} loses a row`);
    run.rows.push(this.sources.draw(run.stream));
    subscription.gap();
    return false;
  }
}
