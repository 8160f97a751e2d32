import { decodeParams, keyBytes, TrunklineError } from '@trunkline/proto/internal';
import { ClaimsTemplate, Condition, MAX_FILTER_STEPS, type MistypedClaim } from '../filters/index.js';
import { keyOf } from '../params/rule.js';

/** An expression over `params` and `claims` that every request for a range of service codes must satisfy. */
export interface Restriction {
  readonly from: number;
  readonly to: number;
  readonly expression: string;
}

export interface StreamRequest {
  readonly code: number;
  /** The encoded params, with one character per byte. */
  readonly params: string;
}

/** @throws TrunklineError FILTER_INVALID */
export function compileRestriction(expression: string): { condition: Condition; template: ClaimsTemplate } {
  const condition = new Condition(expression, { params: 'dyn', claims: 'dyn' }, MAX_FILTER_STEPS);
  return { condition, template: new ClaimsTemplate(expression) };
}

/** The compiled `filter` and `restrict` expressions of one role, shared by all clients that have the role. */
export class RoleExpressions {
  readonly filter: ClaimsTemplate;
  readonly usesClaims: boolean;
  private readonly restrictions: readonly (Restriction & ReturnType<typeof compileRestriction>)[];

  constructor(filter: string, restrictions: readonly Restriction[]) {
    this.filter = new ClaimsTemplate(filter);
    this.restrictions = restrictions.map((one) => ({ ...one, ...compileRestriction(one.expression) }));
    this.usesClaims = this.filter.usesClaims || this.restrictions.some(({ template }) => template.usesClaims);
  }

  /**
   * Whether a request satisfies all restrictions on its service.
   * @param key The request's encoded params, with one character per byte.
   */
  allows(code: number, key: string, claims: unknown): boolean {
    for (const { from, to, condition } of this.restrictions) {
      if (code < from || code > to) continue;
      const readers = condition.names.map((name) => () => (name === 'claims' ? claims : canonicalParams(key)));
      if (!condition.matches(readers, undefined, undefined)) return false;
    }
    return true;
  }

  /** Checks all expressions, or only those that apply to a request. */
  findMistyped(claims: unknown, request?: StreamRequest): MistypedClaim[] {
    const restrictions = this.restrictions.filter(
      ({ from, to }) => !request || (from <= request.code && request.code <= to),
    );
    const params = request && restrictions.length > 0 ? canonicalParams(request.params) : undefined;
    const templates = [this.filter, ...restrictions.map(({ template }) => template)];
    return templates.flatMap((template) => template.findUnfit(claims, params));
  }

  /** Returns a text that differs between two sets of claims only if a restriction reads a claim that differs. */
  fingerprint(claims: unknown): string[] {
    return this.restrictions.map(({ template }) => template.bind(claims));
  }
}

/**
 * Decodes params for a restriction. Params that are not canonical JSON count as missing, because the provider could
 * read them differently: of two members with the same name, some parsers take the first and others the last.
 */
function canonicalParams(key: string): unknown {
  try {
    const params = decodeParams(keyBytes(key));
    return keyOf(params) === key ? params : undefined;
  } catch (error) {
    if (error instanceof TrunklineError) return undefined;
    throw error;
  }
}
