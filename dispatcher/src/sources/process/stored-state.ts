import type { SourceDefinition } from '../definitions.js';
import type { RotationGuard } from './rotation-guard.js';
import { SealedRecord } from './sealed-record.js';

/**
 * What a source needs in order to continue after a restart or a takeover, as short texts by name, in records that the
 * runner exchanges with its dispatchers. The values are current whenever the source's permit is valid.
 */
export class StoredState {
  /**
   * The values from `save`. The record depends only on the configured refresh token, so it survives every other edit of
   * the configuration, and a newly configured token starts with an empty one.
   */
  tokens: SealedRecord | undefined = undefined;
  /** The values from `set`. Two sources with one URL may be different accounts, so the name counts too. */
  private positions: SealedRecord | undefined = undefined;
  /** The record of `SavedBudget`, for an HTTP source. It is small, because requests wait for it. */
  budget: SealedRecord | undefined = undefined;
  /** The record of `RotationGuard`. It is apart from `tokens`, so that an announcement never replaces a newer token. */
  private rotations: SealedRecord | undefined = undefined;
  /** The values that have no record. A token is never stored under a key that could be guessed. */
  private readonly unstored = new Map<string, string | undefined>();
  private readonly tasks = new Set<Promise<unknown>>();

  /** @param store Resolves when a record is stored or cannot be. Never rejects. */
  constructor(
    private readonly store: (record: SealedRecord) => Promise<void> = async () => {},
    readonly guard?: RotationGuard,
  ) {}

  get records(): SealedRecord[] {
    return [this.tokens, this.positions, this.budget, this.rotations].filter((record) => record !== undefined);
  }

  /**
   * Selects the records of a definition. Returns true if they are others than before.
   * @param known The records of all sources, which share those with the same ID.
   */
  bind(name: string, { kind, url, oauth }: SourceDefinition, known: readonly SealedRecord[] = []): boolean {
    const { tokens, positions } = this;
    const recordOf = (purpose: string, secret: string) => {
      const record = new SealedRecord(purpose, secret);
      return known.find(({ id }) => id === record.id) ?? record;
    };
    const token = oauth?.form.refresh_token;
    this.tokens = token ? recordOf('tokens', token) : undefined;
    this.rotations = token && this.guard ? recordOf('rotations', token) : undefined;
    this.positions = recordOf('positions', JSON.stringify([name, url.split('?')[0]]));
    this.budget = kind === 'http' ? recordOf('budget', JSON.stringify([name, new URL(url).origin])) : undefined;
    return this.tokens !== tokens || this.positions !== positions;
  }

  get(name: string): string | undefined {
    return this.tokens?.get(name) ?? this.positions?.get(name) ?? this.unstored.get(name);
  }

  /** Changes or deletes a value. It is stored within about a second, and before an orderly stop or handover. */
  set(name: string, value: string | undefined): void {
    const holder = [this.tokens, this.unstored].find((each) => each?.get(name) !== undefined);
    (holder ?? this.positions ?? this.unstored).set(name, value);
  }

  /**
   * Like `set`, for a value whose loss locks the source out. Resolves when it is stored or cannot be. Never rejects.
   * @param date The Unix time in ms at which the value was requested. The latest value of all runners is kept.
   */
  async save(name: string, value: string, date?: number): Promise<void> {
    const { tokens } = this;
    (tokens ?? this.unstored).set(name, value);
    tokens?.seal(date);
    if (tokens !== undefined) await this.store(tokens);
  }

  /** Sends a request with the refresh token unless another node could use the same one. */
  spend<T>(rotations: () => number, request: () => Promise<T>): Promise<T> {
    return this.rotations === undefined ? request() : this.guard!.spend(this.rotations, rotations, request);
  }

  /** Delays an orderly stop or handover for a few seconds, until a task that may call `save` has ended. */
  hold(task: Promise<unknown>): void {
    const ended: Promise<unknown> = task.catch(() => {}).then(() => this.tasks.delete(ended));
    this.tasks.add(ended);
  }

  get isBusy(): boolean {
    return this.tasks.size > 0;
  }

  /** Resolves when the tasks that may still save a value have ended. */
  async idle(): Promise<void> {
    await Promise.all(this.tasks);
  }
}
