import { decodeParams, keyBytes, TrunklineError } from '@trunkline/proto';
import { compileRule, type ReportFault } from './compile.js';
import { keyOf, type Rule, Validation } from './rule.js';

const throwFault: ReportFault = (path, message) => {
  throw new TrunklineError('CONFIG_INVALID', `${['params', ...path].join('.')}: ${message}`);
};

/**
 * A service's `params` option: validates the params of a request and fills in defaults, so that equivalent requests
 * share one stream. Ajv is not used, because it refuses 64-bit integers, and its patterns can take exponential time.
 */
export class ParamsSchema {
  readonly rule: Rule;

  /** @param report Receives the errors in the schema. By default, the first error is thrown as CONFIG_INVALID. */
  constructor(source: unknown, report = throwFault) {
    this.rule = compileRule(source, report);
  }

  /**
   * Returns the params with all defaults filled in. Undefined stands for a request without params.
   * @throws TrunklineError PARAMS_INVALID
   */
  apply(params: unknown): unknown {
    const { rule } = this;
    if (params !== undefined) return new Validation().apply(rule, params);
    if (rule.default !== undefined) return rule.default;
    if (rule.types?.includes('object')) return new Validation().apply(rule, {});
    throw new TrunklineError('PARAMS_INVALID', 'the service requires params');
  }

  /**
   * Like `apply`, for encoded params with one character per byte. The result is canonical JSON.
   * @throws TrunklineError PARAMS_INVALID
   */
  normalize(key: string): string {
    return keyOf(this.apply(decodeParams(keyBytes(key))));
  }
}
