import { type Lenient, TrunklineError } from '@trunkline/proto';

/** Options of `client.queues.redrive()`. */
export interface RedriveOptions {
  /** Moves only the dead letters that match this filter, such as `attrs.deadReason == "expired"`. */
  readonly filter?: string;
  /** Moves only the dead letters of this consumer group. */
  readonly group?: string;
  /**
   * Code or name of the queue that receives the messages. It must be in the same virtual host, and needs the permission
   * to publish. Default: the original queue of each message.
   */
  readonly to?: number | string;
  /** Maximum number of messages to move. Default: no limit. */
  readonly limit?: number;
  /**
   * Leaves the `x-death` header of AMQP messages unchanged. Otherwise a message that several queues have dead-lettered
   * loses the entries of the queue that it returns to. Default: false.
   */
  readonly keepXDeath?: boolean;
  /** Reports the messages without moving them. Default: false. */
  readonly dryRun?: boolean;
  /** @internal The console's guard against redriving a successor of the queue that it shows. */
  readonly instance?: number;
  /** Called with the totals so far, about twice a second and at the end. */
  readonly onProgress?: (progress: RedriveResult) => void;
}

/** The outcome of `client.queues.redrive()`. */
export interface RedriveResult {
  /** Service code of the queue that held the dead letters. */
  readonly deadLetterQueue: number;
  /** Number of messages moved. In a dry run, the number that would be moved. */
  readonly redriven: number;
  /** Number of messages that cannot be moved and stay in the dead letter queue. */
  readonly skipped: number;
  /** Number of messages read, including those that `filter` or `group` excluded. */
  readonly examined: number;
  /** Number of messages that have not been examined. */
  readonly remaining: number;
  /** Numbers of moved messages by queue and consumer group. The group `*` stands for all groups of `to`. */
  readonly destinations: readonly { readonly code: number; readonly group: string; readonly messages: number }[];
  /** Numbers of skipped messages by reason. */
  readonly reasons: readonly { readonly reason: string; readonly messages: number }[];
  /** Names of the dead letter queue and the destinations, by service code. */
  readonly names?: Readonly<Record<number, string>>;
  /** Problems that need an operator's attention. Omitted if there are none. */
  readonly warnings?: readonly string[];
  /** Set if a restart or takeover has lost a count, so that more messages may have moved than `redriven` says. */
  readonly uncertain?: boolean;
}

/** Duration of one request, in milliseconds. Short requests report progress and stay within the request timeout. */
const STEP_MS = 500;

const UNCERTAIN = 'a restart or takeover interrupted the redrive, so more messages may have moved than were counted';

type Step = RedriveResult & { readonly next?: number; readonly until: number; readonly step?: string };

/**
 * Runs a redrive as a series of short admin requests, and adds up their results.
 * @internal
 */
export async function redriveInSteps(
  request: (params: object) => Promise<unknown>,
  code: number,
  { filter, group, to, limit, keepXDeath, dryRun, instance, onProgress }: Lenient<RedriveOptions>,
): Promise<RedriveResult> {
  let total: RedriveResult | undefined;
  const send = async (more: object) => {
    const left = limit === undefined || total === undefined ? limit : limit - total.redriven;
    const action = to === undefined ? 'redrive' : 'redriveTo';
    const params = {
      do: action,
      code,
      filter,
      group,
      to,
      limit: left,
      keepXDeath,
      dryRun,
      instance,
      ...more,
      maxTimeMs: STEP_MS,
    };
    try {
      const { keepXDeath: _, ...step } = (await request(
        Object.fromEntries(Object.entries(params).filter(([, value]) => value !== undefined)),
      )) as Step & Pick<RedriveOptions, 'keepXDeath'>;
      return step;
    } catch (error) {
      if (dryRun || !total?.redriven || !(error instanceof TrunklineError)) throw error;
      const moved = `earlier steps moved ${total.uncertain ? 'at least ' : ''}${total.redriven}`;
      throw TrunklineError.ofCall(error.code, `${error.message} (${moved})`, {
        retryable: error.retryable,
        cause: error,
      });
    }
  };
  // This request examines nothing. It obtains the ID with which the first step can be repeated after a reconnect.
  let previous: Partial<Step> = dryRun ? {} : await send({ dryRun: true, after: Number.MAX_SAFE_INTEGER, step: '' });
  for (;;) {
    const { next, until, step, ...counts } = await send({
      after: previous.next,
      until: previous.until,
      step: previous.step,
    });
    const result = counts.uncertain ? asUncertain(counts, limit) : counts;
    total = total === undefined ? result : sum(total, result);
    onProgress?.(total);
    if (next === undefined || (total.uncertain && limit !== undefined)) return total;
    previous = { next, until, ...(step !== undefined && { step }) };
  }
}

function asUncertain(result: RedriveResult, limit: number | undefined): RedriveResult {
  const warning = limit === undefined ? UNCERTAIN : `${UNCERTAIN}; it has stopped because of its limit`;
  return { ...result, uncertain: true, warnings: [...(result.warnings ?? []), warning] };
}

function sum(total: RedriveResult, step: RedriveResult): RedriveResult {
  return {
    ...total,
    ...step,
    names: { ...total.names, ...step.names },
    ...(step.warnings && { warnings: [...new Set([...(total.warnings ?? []), ...step.warnings])] }),
    redriven: total.redriven + step.redriven,
    skipped: total.skipped + step.skipped,
    examined: total.examined + step.examined,
    destinations: merged([...total.destinations, ...step.destinations], ({ code, group }) => `${code} ${group}`),
    reasons: merged([...total.reasons, ...step.reasons], ({ reason }) => reason),
  };
}

function merged<Row extends { readonly messages: number }>(rows: readonly Row[], keyOf: (row: Row) => string): Row[] {
  const byKey = new Map<string, Row>();
  for (const row of rows) {
    byKey.set(keyOf(row), { ...row, messages: row.messages + (byKey.get(keyOf(row))?.messages ?? 0) });
  }
  return [...byKey.values()];
}
