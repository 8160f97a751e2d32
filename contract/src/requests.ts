// Checks a request against its definition before the handler runs.
import { TrunklineError } from '@trunkline/proto';
import { declarationOf } from '@trunkline/publisher/internal';
import { hidden, throwHidden } from './bodies.js';
import type { Service } from './service.js';
import { isPromise, parse } from './validation.js';

/** The subscription, call or table of the plain SDK. */
interface Plain {
  readonly params: unknown;
  readonly signal: AbortSignal;
}

/** Emits the provider's `error` event, or logs the error. */
export type Report = (error: TrunklineError) => void;

/** What a handler receives, apart from the members of its kind. */
export class ParsedRequest<Inner extends Plain> {
  readonly #inner: Inner;

  constructor(
    inner: Inner,
    readonly params: unknown,
    readonly user: string | undefined,
  ) {
    this.#inner = inner;
  }

  /** A getter, because the SDK creates a signal only when it is read. */
  get signal(): AbortSignal {
    return this.#inner.signal;
  }
}

/** How a dispatcher describes a service that matches the definition. */
export const declarationFor = ({ kind, perUser }: Service): string => (perUser ? `${kind} per user` : kind);

const IDEMPOTENT = 'idempotent ';

/** Returns a function that refuses a request unless the dispatcher's service is the one that the handler expects. */
function declarationCheck(service: Service, report: Report): (inner: Plain) => void {
  const expected = declarationFor(service);
  // An idempotent handler also suits a dispatcher that repeats nothing, so providers can be deployed first.
  const own = service.settings.idempotent ? IDEMPOTENT + expected : expected;
  let logged = '';
  return (inner) => {
    const declared = declarationOf(inner);
    if (declared === expected || declared === own) {
      logged = '';
      return;
    }
    const remedy = 'export the contract with "trunkline contract" and reload, or update the provider';
    const message = `${service.name} is defined as "${own}", but the dispatcher has "${declared}": ${remedy}`;
    // REFUSED would tell the caller of a repeated command that its first run has had no effect.
    const error = new TrunklineError(declared?.startsWith(IDEMPOTENT) ? 'HANDLER_FAILED' : 'REFUSED', message);
    if (message !== logged) report(error);
    logged = message;
    throw error;
  };
}

/** The user never passes through the schema, which could strip or rewrite it. */
function withoutUser({ name }: Service, given: unknown): [params: unknown, user: string] {
  const { user, ...params } = (given ?? {}) as { user?: unknown };
  if (typeof user !== 'string') throw new TrunklineError('FORBIDDEN', `${name} is per user, but the request has none`);
  return [params, user];
}

/** Returns a handler for the plain SDK, which calls `run` with the parsed params of each valid request. */
export function checkedHandler<Inner extends Plain>(
  service: Service,
  report: Report,
  run: (inner: Inner, params: unknown, user: string | undefined) => unknown,
): (inner: Inner) => unknown {
  const checkDeclaration = declarationCheck(service, report);
  const guarded: typeof run = (inner, params, user) => {
    try {
      const result = run(inner, params, user);
      return isPromise(result) ? result.then(undefined, throwHidden) : result;
    } catch (error) {
      throw hidden(error);
    }
  };
  return (inner) => {
    checkDeclaration(inner);
    const [given, user] = service.perUser ? withoutUser(service, inner.params) : [inner.params];
    const params = parse(service, 'params', given);
    if (!isPromise(params)) return guarded(inner, params, user);
    // A handler that starts after the end of its request would never see the abort event.
    return params.then((parsed) => (inner.signal.aborted ? undefined : guarded(inner, parsed, user)));
  };
}
