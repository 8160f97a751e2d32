// The rows of an upstream, and what a table of them must show. It knows nothing of the implementation.
import { type SimulatedRuntime, Violation } from '../../../support/simulated-runtime.js';

/** Time in which a message passes from the runner to a subscriber, in ms. */
export const SLACK = 100;
const MAX_ROWS = 16;

export interface Row {
  readonly id: string;
  /** Increases with each change of any row. */
  readonly version: number;
  /** Undefined for a deleted row. The table has the open ones. */
  readonly state?: 'open' | 'closed';
  readonly deleted?: true;
}

export class Model {
  /** How often each situation was reached. */
  readonly coverage = new Map<string, number>();
  version = 0;
  /** The time from which a live table must equal the upstream. */
  settledAt = Number.POSITIVE_INFINITY;
  onChange = (_row: Row) => {};
  /** The latest version of every row, including the deleted ones, oldest first. */
  private readonly latest = new Map<string, Row>();
  /** The version at which each row was last closed or deleted. */
  private readonly leftAt = new Map<string, number>();
  private ids = 0;

  constructor(readonly world: SimulatedRuntime) {
    const { dice } = world;
    const past = dice.pick([0, 5, 50]);
    for (let count = 0; count < past; count++) this.write(this.newId(), undefined);
    for (let count = dice.between(1, MAX_ROWS); count > 0; count--) this.write(this.newId(), this.drawState());
  }

  get rows(): Row[] {
    return this.changesSince(0).filter(({ deleted }) => !deleted);
  }

  changesSince(version: number): Row[] {
    return [...this.latest.values()].filter((row) => row.version > version);
  }

  hasLeft({ id, version }: Row): boolean {
    return (this.leftAt.get(id) ?? 0) > version;
  }

  /** Inserts, updates, closes, reopens or deletes a row. The last one stays, because a silent feed states nothing. */
  change(): void {
    const { dice } = this.world;
    const { rows } = this;
    const action = dice.pick(['insert', 'update', 'update', 'delete']);
    if (action === 'insert' && rows.length < MAX_ROWS) this.write(this.newId(), this.drawState());
    else this.write(dice.pick(rows).id, action === 'delete' && rows.length > 1 ? undefined : this.drawState());
  }

  /** Notes that the runner has received the current rows. */
  settle(): void {
    this.settledAt = Math.min(this.settledAt, this.world.now + SLACK);
  }

  /** Notes that what the runner has just received may not reach the subscribers. */
  interrupt(): void {
    if (this.world.now < this.settledAt) this.settledAt = Number.POSITIVE_INFINITY;
  }

  count(situation: string): void {
    this.coverage.set(situation, (this.coverage.get(situation) ?? 0) + 1);
  }

  violated(check: 'equality' | 'deletion' | 'recovery', what: string): void {
    this.world.trace(`VIOLATION ${check}: ${what}`);
    this.world.fail(new Violation(check, 'of tables', what));
  }

  private write(id: string, state: Row['state']): void {
    const version = ++this.version;
    const row: Row = state === undefined ? { id, version, deleted: true } : { id, version, state };
    this.world.trace(`upstream has ${JSON.stringify(row)}`);
    this.latest.delete(id);
    this.latest.set(id, row);
    if (state !== 'open') this.leftAt.set(id, version);
    this.settledAt = Number.POSITIVE_INFINITY;
    this.onChange(row);
  }

  private drawState(): Row['state'] {
    return this.world.dice.chance(0.7) ? 'open' : 'closed';
  }

  private newId(): string {
    return `r${String(++this.ids).padStart(3, '0')}`;
  }
}
