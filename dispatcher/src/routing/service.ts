import { MAX_DELAY } from '@trunkline/proto/internal';
import type { BodySchema } from '../bodies/boundary.js';
import type { ValueOf } from '../options/option.js';
import type { serviceOptions } from '../options/tables/streams.js';
import type { QueueName } from '../queues/declaration.js';

export { type Keep, type Overflow, overflows } from '../options/tables/streams.js';

/** What the streams of a service are. A `plain` service has cached answers, or relays what it does not declare. */
export type Kind = 'value' | 'events' | 'table' | 'call' | 'command' | 'push' | 'plain';

export type InheritedOption = 'keep' | 'linger' | 'loadWait' | 'maxKept';

/**
 * One entry of the forwarding table: a service code or code range, with the options for its streams. Durations are in
 * ms. Definitions are plain data and are compared by deep equality.
 */
export interface ServiceDefinition extends Omit<ValueOf<typeof serviceOptions>, 'providers'> {
  /** First code of the range, equal to `to` for a single code. The narrowest range that contains a code serves it. */
  readonly from: number;
  readonly to: number;
  readonly name: string;
  /** See `kindOf`. */
  readonly kind: Kind;
  /**
   * Either `dynamic`, for providers that connect and offer the code, or the addresses of static providers in order of
   * preference. Upstream dispatchers are listed in the form that `relayName` returns.
   */
  readonly providers: 'dynamic' | readonly string[];
  /** JSON Schema for the params of requests. If undefined, params are opaque bytes. */
  readonly params?: object | undefined;
  /** The body that a contract declares for the responses. An edge leaves it to its central dispatcher. */
  readonly body?: BodySchema;
  /** Set if the responses are pushed by a backend. `providers` is then empty. */
  readonly push?: true;
  /** Set if the dispatcher sets the param `user`, which `params` then does not describe. */
  readonly perUser?: true;
  /** Set if a client may use the service only while a per-user value is `true`. */
  readonly authorize?: Authorization;
  /** Set if another service names this one in `authorize`. */
  readonly isAuthorizer?: true;
  /** Set if the service has a relay. Lists the options that it takes from the upstream dispatcher. */
  readonly inherits?: readonly InheritedOption[];
  /** Set if a feed or a running command has `keep` only by default, so that its responses may be events. */
  readonly isFeed?: true;
  /** @internal Whether the service has a source that sets no attributes. */
  readonly lacksAttributes?: true;
  /** @internal Whether a source with `once` sends a response for each item, of which a call would get only the last. */
  readonly answersWithItems?: true;
  /** The `timeout` of the service's source, if that answers with `once`. */
  readonly sourceTimeout?: number;
  /** What the providers are declared to send. */
  readonly serves?: 'calls' | 'events' | 'commands';
  /** Time within which a command must start. */
  readonly maxWait?: number;
  /** Set if a repeated key whose outcome is unknown may run the command's handler again. */
  readonly idempotent?: true;
  /** Maximum number of declared calls that run at one provider. */
  readonly concurrency?: number;
  /** Set if an overload must not reorder the calls. */
  readonly order?: 'arrival';
  /** The queue or exchange into which responses are recorded, if any. */
  readonly record?: RecordDefinition;
}

export interface Authorization {
  /** The code of the authorizer. */
  readonly code: number;
  /** The names of the params that the authorizer declares, in ascending order. */
  readonly scope: readonly string[];
}

/** Whether the dispatcher must know the user of each request, which a relay cannot tell it. */
export const needsUser = ({ perUser, authorize }: ServiceDefinition): boolean =>
  perUser === true || authorize !== undefined;

/** Returns the kind of a service without `serves` and `push`. */
export function impliedKind({ keep, cache }: Pick<ServiceDefinition, 'keep' | 'cache'>, mayBeEvents: boolean): Kind {
  if (keep.mode === 'last') return 'value';
  if (keep.mode === 'lastPerKey') return 'table';
  return cache === undefined && mayBeEvents ? 'events' : 'plain';
}

/** Whether each request has one run, which continues without callers. A command is a declared call with further rules. */
export const declaresRuns = ({ kind }: ServiceDefinition): boolean => kind === 'call' || kind === 'command';

/** Time allowed for a call to reach a provider, in ms. Only a command has a limit on that, which is `maxWait`. */
const CALL_WAIT = 5000;
/** Time for the dispatcher's own error to reach a caller, in ms. */
const ANSWER_MARGIN = 1000;

/** Returns the longest time that a run may take, in ms, or 0 without a limit. */
export const runLimit = ({ deadline, sourceTimeout, push }: ServiceDefinition): number =>
  push ? 0 : (deadline ?? sourceTimeout ?? 0);

/** Returns how long a caller must wait for the answer or the missed deadline, in ms, or 0 without a deadline. */
export function answerTime(service: ServiceDefinition): number {
  const [limit, { maxWait = CALL_WAIT }] = [runLimit(service), service];
  return limit === 0 ? 0 : Math.min(maxWait + limit + ANSWER_MARGIN, MAX_DELAY);
}

/** Whether the service has `"serves": "events"`. Without it, its streams may also be finite, or calls. */
export const declaresEvents = ({ serves }: ServiceDefinition): boolean => serves === 'events';

/** Whether the service neither declares what it serves nor retains a state. */
const isUndeclared = (definition: ServiceDefinition): boolean =>
  definition.kind === 'plain' || (definition.kind === 'events' && !declaresEvents(definition));

/** Returns the text with which a provider or publisher compares its own definition of a service (PROTOCOL.md §46.3). */
export function declarationOf(definition: ServiceDefinition, authorizer = definition.authorize?.code ?? 0): string {
  const kind = isUndeclared(definition) ? 'stream' : definition.kind;
  const name = definition.idempotent ? `idempotent ${kind}` : kind;
  return `${name}${authorizer === 0 ? '' : ` authorized by ${authorizer}`}${definition.perUser ? ' per user' : ''}`;
}

/** Returns the text with which nodes compare a service that has `authorize`, or else undefined (PROTOCOL.md §46.2). */
export const protectionOf = (definition: ServiceDefinition): string | undefined =>
  definition.authorize && `${declarationOf(definition)} for ${JSON.stringify(definition.authorize.scope)}`;

export interface RecordDefinition {
  /** Service code of the target queue. Undefined if `exchange` is set. */
  readonly queue?: number | undefined;
  /** The target AMQP exchange. Each response's key becomes its routing key. */
  readonly exchange?: QueueName | undefined;
  /** Params of the streams that are recorded even when they have no subscribers. */
  readonly params: readonly unknown[];
}

/** Each snapshot of an upstream dispatcher replaces all rows, including those of the other providers. */
export const UNMERGEABLE_TABLE =
  'an edge cannot merge the table of an upstream dispatcher with others; give each dispatcher its own service code, or use "sendHandler": "failover" if they have the same rows';
