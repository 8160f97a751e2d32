import { decodeParams, encodeParams, keyBytes, silentLog, TrunklineError } from '@trunkline/proto/internal';
import type { EndOptions, RespondOptions, Subscription } from '@trunkline/publisher';
import { ParamsSchema } from '../../params/params-schema.js';
import { normalizeWithUser } from '../../params/per-user.js';
import { keyOf } from '../../params/rule.js';
import type { SourceServiceDefinition, SourcesDefinition } from '../definitions.js';
import type { SavedRecord } from '../records.js';
import { createContext } from './context.js';
import { openSource } from './kinds.js';
import { RefreshTokens } from './network/refresh-token.js';
import { Outlet } from './outlet.js';
import { UNLIMITED } from './permit.js';
import { type SourceContext, SourceStatistics, Timeout } from './source.js';
import { StoredState } from './stored-state.js';

/** Where a trial finds the current refresh token, and leaves the next one for the dispatcher. */
export interface TokenLender {
  /** @throws Error with the reason why the trial must not use the token. */
  borrow(id: string): Promise<SavedRecord>;
  store(record: SavedRecord): Promise<void>;
}

export interface Trial {
  readonly definition: SourcesDefinition;
  readonly service: SourceServiceDefinition;
  readonly params: unknown;
  readonly paramsSchema: object | undefined;
  /** Number of messages after which the trial of a feed or a running command ends. */
  readonly count: number;
  readonly timeoutMs: number;
  readonly signal: AbortSignal;
  /** Used only for a source with a refresh token. */
  readonly lender: TokenLender;
  /** Receives each step, without secrets. */
  print(step: string, text: string): void;
}

function paramsOf({ service, params, paramsSchema }: Trial): unknown {
  const schema = paramsSchema && new ParamsSchema(paramsSchema);
  if (service.perUser) return decodeParams(keyBytes(normalizeWithUser(schema, keyOf(params))));
  return schema === undefined ? params : schema.apply(params);
}

/**
 * Serves one stream without a dispatcher, for `trunkline sources --try`. Resolves with the reason why the stream has
 * failed, or with undefined.
 * @throws TrunklineError PARAMS_INVALID
 */
export async function trySource(trial: Trial): Promise<string | undefined> {
  const { definition, service, signal } = trial;
  const params = paramsOf(trial);
  const saved = await stateOf(trial);
  if (typeof saved === 'string') return saved;
  const base = createContext(silentLog, () => definition.secrets);
  const print = (step: string, text: string) => trial.print(step, base.redact(text));
  const context: SourceContext = { ...base, trace: print };
  const name = 'source' in service ? service.source : service.name;
  const setting = { context, statistics: new SourceStatistics(name, context), permit: UNLIMITED, saved };
  const source = 'source' in service ? openSource(definition.sources[name]!, setting) : openSource(service, setting);
  const isPolled = 'every' in service;
  let messages = 0;
  const { promise: finished, resolve: finish } = Promise.withResolvers<string | undefined>();
  // A polled state is sent in one step, and its status follows at once.
  const later = new Timeout(context.timers, () => finish(undefined));
  const subscription = {
    code: service.code,
    params,
    paramsBytes: encodeParams(params),
    over: false,
    respond(body: string | Uint8Array | undefined, { key, removed }: RespondOptions = {}) {
      const text = typeof body === 'object' ? new TextDecoder().decode(body) : (body ?? '');
      if (isPolled || messages < trial.count)
        print(removed ? 'tombstone' : 'message', key ? `${key} ${text}`.trimEnd() : text);
      if (++messages >= trial.count || isPolled) later.start(0);
      return true;
    },
    loaded: () => isPolled && later.start(0),
    reportLoading: (isLoading: boolean) => !isLoading && isPolled && later.start(0),
    stale: (reason: string) => finish(reason),
    live() {},
    gap: () => print('gap', 'subscribers would be told that messages are missing'),
    end: ({ code, exit, message }: EndOptions = {}) =>
      finish(code !== undefined || exit ? message || `the command exited with ${exit}` : undefined),
  };
  const limit = new Timeout(context.timers, () =>
    finish(messages > 0 ? undefined : `no message within ${trial.timeoutMs / 1000} s`),
  );
  limit.start(trial.timeoutMs);
  signal.addEventListener('abort', () => finish(undefined));
  try {
    const outlet = new Outlet(subscription as unknown as Subscription, service, setting.statistics);
    const leave = await source.join(service, outlet);
    const problem = await finished;
    subscription.over = true;
    leave();
    return problem;
  } catch (error) {
    if (error instanceof TrunklineError) return error.message;
    throw error;
  } finally {
    await source.close();
    await RefreshTokens.of(context).close();
    context.timers.close();
  }
}

/** Returns the state of the trial's source, or the reason why the trial cannot run. */
async function stateOf({ definition, service, lender, print }: Trial): Promise<StoredState | string> {
  const saved = new StoredState((record) =>
    lender.store(record.seal()).then(
      () => print('saved', 'the next refresh token is in the data directory, where the dispatcher will find it'),
      ({ message }: Error) => print('warning', `the next refresh token cannot be saved: ${message}`),
    ),
  );
  if ('source' in service) saved.bind(service.source, definition.sources[service.source]!);
  const { tokens } = saved;
  if (tokens === undefined) return saved;
  try {
    tokens.adopt(await lender.borrow(tokens.id));
    return saved;
  } catch (error) {
    return `a trial could use up the refresh token of this source: ${(error as Error).message}`;
  }
}
