import { type payload, TrunklineError } from '@trunkline/proto/internal';
import type { Principal } from '../access/access.js';
import { userOf } from '../access/user-name.js';
import type { Core } from '../core/core.js';
import { guarded } from '../core/guarded.js';
import { compileJoined, type Filter } from '../filters/index.js';
import { ADAPTED } from '../handlers/adapter/host.js';
import { addUser } from '../params/per-user.js';
import type { FormerPeers } from '../peers/former-peers.js';
import type { Peer } from '../peers/peer.js';
import { needsUser, type Overflow, type ServiceDefinition } from '../routing/service.js';
import { logHandlerFailure } from '../streams/delivery/handler-failures.js';
import { BROADCAST, groupOf, type LaneOptions, PLAIN } from '../streams/delivery/lane.js';
import { StreamMember } from '../streams/delivery/member.js';
import { filterRefusal, ownFilterRefusal } from '../streams/relayed-filters.js';
import type { Service } from '../streams/services.js';

export interface SubscriptionLimits {
  /** Maximum number of subscriptions per session. */
  readonly maxSubscriptions: number;
  /** Maximum number of distinct filters per session. */
  readonly maxFilters?: number;
}

/** Decides whether a REQUEST is admitted, and on which terms. Clients and cluster nodes have different rules. */
export interface Admission {
  /** The class that represents the subscription of an admitted peer. */
  readonly Member: typeof StreamMember;
  /** Returns the error for a request whose code has no service on this dispatcher. */
  unknownService(code: number, fields: payload.KeyedRequest): TrunklineError;
  /**
   * Returns the params that identify the request's stream, with one character per byte.
   * @throws TrunklineError to refuse the request.
   */
  streamParams(service: Service, fields: payload.KeyedRequest, peer: Peer, code: number): string;
  /** Checks the limits and returns the overflow policy. @throws TrunklineError to refuse the request. */
  admit(peer: Peer, service: Service, code: number, fields: payload.KeyedRequest): Overflow;
  /**
   * Returns the subscription's filter and delivery options.
   * @throws TrunklineError to refuse the request.
   */
  laneOptions(peer: Peer, service: Service, fields: payload.KeyedRequest, code: number): LaneOptions;
}

export const unknownService = (code: number): TrunklineError =>
  new TrunklineError('UNKNOWN_SERVICE', `no service has the code ${code}`);

const NO_RELAYS = 'depends on the user, so a relay cannot subscribe to it: connect to the dispatcher of its providers';

/** Relays of other releases match this text, so it must not change. */
const OVERSIZED = 'bytes long, but the service allows';
const OVERSIZED_PARAMS = new RegExp(`^(line \\d+: )?params are \\d+ ${OVERSIZED}`);

/** @throws TrunklineError LIMIT_EXCEEDED if the params exceed the service's `maxParams`. */
function checkParams({ definition: { limits } }: Service, key: string): void {
  if (key.length <= limits.maxParams) return;
  throw new TrunklineError('LIMIT_EXCEEDED', `params are ${key.length} ${OVERSIZED} at most ${limits.maxParams}`);
}

/**
 * Returns the params that identify a client's stream.
 * @throws TrunklineError FORBIDDEN, LIMIT_EXCEEDED or PARAMS_INVALID
 */
export function clientParamsOf(service: Service, key: string, principal: Principal): string {
  // Check the size first, so that oversized params are never parsed.
  checkParams(service, key);
  return service.definition.perUser ? addUser(service.paramsSchema, key, userOf(principal)) : service.normalize(key);
}

/**
 * Returns the params that identify the stream of a push, which names its user if the service is per user.
 * @throws TrunklineError LIMIT_EXCEEDED or PARAMS_INVALID
 */
export function pushParamsOf(service: Service, key: string): string {
  checkParams(service, key);
  return service.normalize(key);
}

/**
 * Whether `checkParams` caused a refusal, here or at an upstream dispatcher. Providers use the same error code for their
 * own limits, so only the message tells them apart.
 */
export const isOversizedParams = ({ code, message }: TrunklineError): boolean =>
  code === 'LIMIT_EXCEEDED' && OVERSIZED_PARAMS.test(message);

/** Returns the policy for a WebSocket or HTTP client that names none. It needs no outdated values if it wants only the state. */
export function overflowOfPage(
  { overflow, returnHandlers }: ServiceDefinition,
  usual: Overflow,
  { state, returnHandler }: Pick<payload.Terms, 'state' | 'returnHandler'>,
): Overflow {
  const wantsState = state === true || (returnHandler || returnHandlers[0]) === 'latest';
  return wantsState && usual === 'dropOldest' && overflow.includes('latest') ? 'latest' : usual;
}

/** Returns the requested overflow policy, or the service's default. @throws TrunklineError OVERFLOW_NOT_ALLOWED */
function allowedOverflow(peer: Peer, { definition }: Service, fields: payload.KeyedRequest): Overflow {
  const { overflow } = definition;
  if (fields.overflow === '') return peer.paced ? overflowOfPage(definition, overflow[0]!, fields) : overflow[0]!;
  const wanted = fields.overflow as Overflow;
  if (overflow.includes(wanted)) return wanted;
  throw new TrunklineError('OVERFLOW_NOT_ALLOWED', `overflow must be one of ${overflow.join(', ')}`);
}

/**
 * Admission rules for clients. Enforces the service and session limits, the allowed return handlers, and any filter
 * that the client's access role imposes.
 */
export class ClientAdmission implements Admission {
  readonly Member = StreamMember;
  readonly unknownService = unknownService;

  constructor(
    private readonly core: Core,
    private readonly limits: SubscriptionLimits,
    private readonly formerPeers?: FormerPeers,
  ) {}

  streamParams(service: Service, fields: payload.KeyedRequest, peer: Peer, code: number): string {
    const { definition } = service;
    try {
      if (fields.userVerified) throw new TrunklineError('FORBIDDEN', 'only a cluster node may set user_verified');
      if (peer.isDownstream && needsUser(definition))
        throw new TrunklineError('FORBIDDEN', `service ${definition.name} ${NO_RELAYS}`);
      return clientParamsOf(service, fields.key, peer.principal);
    } catch (error) {
      if (error instanceof TrunklineError && error.code === 'FORBIDDEN')
        this.core.audit.note(peer.subject, 'subscribe', `${code}`, error.code);
      throw error;
    }
  }

  admit(peer: Peer, service: Service, code: number, fields: payload.KeyedRequest): Overflow {
    const { limits, name } = service.definition;
    checkParams(service, fields.key);
    peer.core.claimWarnings.check(peer.principal, { code, params: fields.key });
    if (!peer.principal.role.allowsStream(code, fields.key)) throw peer.forbidden('subscribe', code);
    const dispute = service.owner.gates.refusalOf(code);
    if (dispute !== undefined) throw dispute;
    if (service.subscribers >= limits.maxSubscribers && !this.reclaimSubscriber(peer, service)) {
      throw new TrunklineError(
        'LIMIT_EXCEEDED',
        `service ${name} has reached its limit of ${limits.maxSubscribers} subscribers`,
        {
          retryable: true,
        },
      );
    }
    if (peer.requestCount >= this.limits.maxSubscriptions) {
      throw peer.exceeded(
        'subscriptions',
        `the session has reached its limit of ${this.limits.maxSubscriptions} subscriptions`,
      );
    }
    return allowedOverflow(peer, service, fields);
  }

  /**
   * Removes the subscriptions of departed clients until the service is below its subscriber limit. This is a separate
   * method because allocating its closure in the caller would slow down every request.
   */
  private reclaimSubscriber(peer: Peer, service: Service): boolean {
    const hasCapacity = () => service.subscribers < service.definition.limits.maxSubscribers;
    this.formerPeers?.closeReplaced(peer);
    this.core.bulkTasks.runUntil(hasCapacity);
    service.leftovers.dropIdle(hasCapacity);
    return hasCapacity();
  }

  laneOptions(peer: Peer, service: Service, fields: payload.KeyedRequest, code: number): LaneOptions {
    const { role } = peer.principal;
    const { returnHandlers, latestRate, answersWithItems } = service.definition;
    if (answersWithItems && fields.call) {
      const advice = 'subscribe to it, or remove "key" from its source for an array of all items';
      throw new TrunklineError('REFUSED', `a call would get only the last item of service ${code}; ${advice}`);
    }
    const requested = fields.returnHandler === '' ? returnHandlers[0]! : fields.returnHandler;
    if (!returnHandlers.includes(requested)) {
      throw new TrunklineError('RETURN_HANDLER_NOT_ALLOWED', `return must be one of ${returnHandlers.join(', ')}`);
    }
    // Such a handler could skip the last response, and the call would return an earlier one.
    const isBypassed =
      fields.command === true || (fields.call === true && ADAPTED in service.returnHandler(requested)!);
    const returnHandler = isBypassed ? BROADCAST : requested;
    if (returnHandler === BROADCAST && fields.filter === '' && role.filterFor('subscribe', code, fields.key) === '')
      return PLAIN;
    const handler = service.returnHandler(returnHandler)!;
    // Reset the options that the chosen delivery policy (return handler) ignores, so that subscriptions that differ
    // only in those options can be served together.
    const options = {
      group: returnHandler === 'broadcast' || returnHandler === 'latest' ? '' : fields.group,
      rate: returnHandler === 'broadcast' || returnHandler === 'group' ? 0 : fields.rate || latestRate,
    };
    const logFailure = (error: unknown) => logHandlerFailure(service, code, returnHandler, error);
    const wrong = guarded(() => handler.check?.(options), 'the return handler failed', logFailure);
    if (wrong !== undefined) throw new TrunklineError('RETURN_HANDLER_NOT_ALLOWED', wrong);
    const group = groupOf(options, handler.snapshots === false);
    if (group !== undefined && !role.allowsStream(code, fields.key, group))
      throw peer.forbiddenGroup('subscribe', code, group);
    const required = role.filterFor('subscribe', code, fields.key, group);
    const refusal =
      filterRefusal(service, { code, params: fields.key }, required) ?? ownFilterRefusal(service, code, fields.filter);
    if (refusal !== undefined) throw refusal;
    const filter = this.filter(peer, fields.filter, required);
    const removals = fields.removals === true && filter?.usesOnlyKey === false;
    return { filter, removals, returnHandler, variant: '', ...options };
  }

  /** @param required The filter that the subscriber's access role imposes, or an empty string. */
  private filter(peer: Peer, text: string, required: string): Filter | undefined {
    const filter = compileJoined(this.core.filters, required, text);
    if (filter === undefined) return undefined;
    const { maxFilters = Number.POSITIVE_INFINITY } = this.limits;
    if (peer.canUseFilter(filter, maxFilters)) return filter;
    throw peer.exceeded('filters', `the session has reached its limit of ${maxFilters} distinct filters`);
  }
}
