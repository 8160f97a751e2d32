import { TrunklineError } from '@trunkline/proto';

/** One consequence of a change of the configuration, or of a queue's declaration. */
export interface Effect {
  /**
   * - Access: `granted`, `revoked`, and `unrestricted`, `restricted` or `conditions` for a rule that is lifted, added or
   *   changed.
   * - Stored messages: `deleted`, `hidden`, `restored`, and `passed` if they stay with a queue that gets another name.
   * - Streams: `ended`, `moved`, `restarted`, and `uncached` for cached answers.
   * - `unapplied` for a setting that conflicts with a stored queue, and `warning`.
   */
  readonly kind:
    | 'granted'
    | 'revoked'
    | 'unrestricted'
    | 'restricted'
    | 'conditions'
    | 'deleted'
    | 'hidden'
    | 'restored'
    | 'passed'
    | 'ended'
    | 'moved'
    | 'restarted'
    | 'uncached'
    | 'unapplied'
    | 'warning';
  /** The effect as a sentence. A dry run and the real run use the same words. */
  readonly text: string;
  /** The code of the queue, or the first code of the service. */
  readonly code?: number;
  /** The number of messages, streams or answers. */
  readonly count?: number;
  /** The clients whose access changes, such as `token "ada"`. */
  readonly clients?: readonly string[];
  /** The affected service codes, admin permissions or virtual hosts, by option of the role. */
  readonly permissions?: Readonly<Record<string, readonly string[]>>;
  /** The cluster node at which the effect occurs once that node has the same configuration. */
  readonly node?: string;
}

/** Whether an effect makes messages or services available to others, or messages unavailable. */
export const needsAttention = ({ kind }: Effect): boolean =>
  ['unrestricted', 'deleted', 'hidden', 'passed', 'unapplied', 'warning'].includes(kind);

export const quoted = (text: string): string => JSON.stringify(text);

/** Formats a queue or service as `orders (4001)`. */
export const labelOf = (name: string, code: number | string): string =>
  name === String(code) ? name : `${name} (${code})`;

/** Whether an error means that a change is refused, rather than that it could not be checked. */
export const isRefusal = (error: unknown): error is TrunklineError =>
  error instanceof TrunklineError && (error.code === 'CONFIG_INVALID' || error.code === 'OPTION_INVALID');

/** The refusal of a change for one or more reasons, each of which names its remedy. */
export class Refusal extends TrunklineError {
  constructor(
    code: TrunklineError['code'],
    readonly reasons: readonly string[],
    advice = '',
  ) {
    const list = `the change is refused for ${reasons.length} reasons:\n- ${reasons.join('\n- ')}`;
    super(code, (reasons.length === 1 ? reasons[0] : list) + advice);
  }
}

/** Runs all checks, so that one refusal names every reason. */
export async function refuseTogether(checks: readonly (() => unknown)[]): Promise<void> {
  const errors: TrunklineError[] = [];
  for (const check of checks) {
    try {
      await check();
    } catch (error) {
      if (!isRefusal(error)) throw error;
      errors.push(error);
    }
  }
  const [first, second] = errors;
  if (first === undefined) return;
  const reasons = errors.flatMap((error) => (error instanceof Refusal ? error.reasons : error.message));
  throw second === undefined ? first : new Refusal(first.code, reasons);
}
