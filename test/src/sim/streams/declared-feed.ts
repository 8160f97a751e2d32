import { TrunklineError } from '@trunkline/proto';
import type { ProvidedTable } from '@trunkline/publisher/core';
import { attrsOf, bodyOf, LIVE_EVERY, type TableFeed } from './feed.js';
import type { Run } from './model.js';
import type { ModelProvider } from './provider.js';
import type { Change } from './sources.js';
import type { Stage } from './stage.js';

/** The only error that a provider may report. */
export const QUERY_FAILED = new Error('the query has failed');

/** One call of a `provideTable` handler. It makes no use of the model's allowances for inferred loads or lost responses. */
export class DeclaredFeed implements TableFeed {
  readonly stream: string;
  private readonly run: Run;
  private readonly stage: Stage;
  /** Whether the handler answers each change with all rows. */
  private readonly polls: boolean;
  private state: 'loading' | 'live' | 'down' = 'loading';
  private outages = 0;

  constructor(
    private readonly provider: ModelProvider,
    private readonly table: ProvidedTable,
  ) {
    this.stage = provider.stage;
    this.run = provider.startRun(table);
    this.stream = this.run.stream;
    this.polls = this.stage.dice.chance(0.3);
  }

  start(): () => void {
    const { provider } = this;
    provider.feeds.add(this);
    provider.sources.followers.add(this);
    if (provider.sources.state === 'stale') this.interrupt('down');
    else this.query();
    this.reportHealth();
    if (provider.reportsLive) this.tick();
    return () => {
      provider.feeds.delete(this);
      provider.sources.followers.delete(this);
    };
  }

  /** Reads the rows now. With a delay, they are outdated by the time that `replace` gets them. */
  private replace(delay = 0): void {
    const { stage, outages } = this;
    const values = [...stage.model.tableOf(this.stream).values()];
    const rows = new Map(values.map((value) => [bodyOf(value, stage.valueBytes), value]));
    const list = [...rows.keys()];
    const result = delay === 0 ? list : new Promise<typeof list>((resolve) => stage.later(delay, () => resolve(list)));
    void this.table
      .replace(result, (row) => ({ key: rows.get(row)!.key, attrs: attrsOf(rows.get(row)!) }))
      .then(() => {
        if (outages !== this.outages) return;
        stage.model.count(this.state === 'live' ? 'replacements of a live table' : 'declared loads');
        this.run.loadedAt ??= stage.now();
        this.state = 'live';
        this.run.heardAt = stage.now();
        this.reportHealth();
      });
  }

  private query(): void {
    if (this.state === 'down') return;
    const { stage } = this;
    const { sources } = this.provider;
    const isSlow = sources.hasDelays && stage.dice.chance(0.25);
    const delay = isSlow ? stage.dice.pick([1000, 4000, 20_000]) : stage.dice.pick([0, 30, 300]);
    if (isSlow) stage.model.count('slow loads');
    stage.trace(`${this.stream} queries for ${delay} ms`);
    sources.loadsUntil = Math.max(sources.loadsUntil, stage.now() + delay);
    this.replace(delay);
  }

  changed({ value, removed }: Change): void {
    const { stage, table } = this;
    stage.later(0, () => {
      if (this.state === 'loading') stage.model.count('changes during a load');
      if (this.state === 'live') this.run.heardAt = stage.now();
      if (this.polls && this.state === 'live') this.replace();
      else if (removed) table.delete(value.key);
      else table.set(value.key, bodyOf(value, stage.valueBytes), { attrs: attrsOf(value) });
      if (stage.dice.chance(0.05)) this.query();
    });
  }

  sourceChanged(): void {
    this.stage.later(0, () => {
      if (this.provider.sources.state === 'stale') this.interrupt('down');
      else if (this.state === 'down') this.interrupt('loading');
    });
  }

  skip(): void {
    if (this.state !== 'down') this.interrupt('loading');
  }

  private interrupt(next: 'down' | 'loading'): void {
    this.outages++;
    this.state = next;
    this.table.stale('the source is down');
    this.reportHealth();
    this.query();
  }

  fail(retryable: boolean): void {
    this.stage.model.count('exceptions of table handlers');
    this.provider.sources.exceptions++;
    void this.table.replace(Promise.reject(retryable ? QUERY_FAILED : new TrunklineError('REFUSED')));
  }

  reportHealth(): void {
    const works = this.provider.isResponsive && this.state === 'live' && !this.table.signal.aborted;
    this.run.downSince = works ? Infinity : Math.min(this.run.downSince, this.stage.now());
  }

  crashed(): void {
    this.provider.sources.followers.delete(this);
  }

  private tick(): void {
    if (this.table.signal.aborted) return;
    if (this.provider.sources.state === 'working' && this.state === 'live') this.replace();
    this.stage.later(LIVE_EVERY, () => this.tick());
  }
}
