import { checkPrecision, decodeParams, keyBytes, TrunklineError } from '@trunkline/proto/internal';
import { compileSchema, type ReportFault } from './compile.js';
import { flatParamsPattern } from './flat-params.js';
import { isSimpleRule, Normalization } from './normalization.js';
import { keyOf, type Rule } from './rule.js';
import { typesOf } from './shape.js';

const throwFault: ReportFault = (path, message) => {
  throw new TrunklineError('CONFIG_INVALID', `${['params', ...path].join('.')}: ${message}`);
};

/**
 * A service's `params` option: validates the params of a request and fills in defaults, so that equivalent requests
 * share one stream. Ajv is not used, because it refuses 64-bit integers, and its patterns and nested unions can take
 * exponential time.
 */
export class ParamsSchema {
  readonly rule: Rule;
  /** The value that stands for a request without params, or undefined if the service requires params. */
  private readonly absent: unknown;
  private readonly isSimple: boolean;
  private readonly flat: RegExp | undefined = undefined;

  /**
   * @param report Receives the errors in the schema. By default, the first error is thrown as CONFIG_INVALID.
   * @param warn Receives the parts of the schema that have no effect.
   */
  constructor(source: unknown, report = throwFault, warn?: ReportFault) {
    const { rule, nodes } = compileSchema(source, report, warn);
    this.rule = rule;
    this.isSimple = nodes.every((node) => isSimpleRule(node.rule));
    this.flat = flatParamsPattern(rule);
    this.absent = rule.default === undefined && typesOf(rule)?.includes('object') ? {} : rule.default;
  }

  /**
   * Returns the params with all defaults filled in. Undefined stands for a request without params.
   * @param size The encoded size of the params, in bytes. Large params may take more work.
   * @throws TrunklineError PARAMS_INVALID
   */
  apply(params: unknown = this.absent, size = 0): unknown {
    if (params === undefined) throw new TrunklineError('PARAMS_INVALID', 'the service requires params');
    return new Normalization({ size }).apply(this.rule, params, this.isSimple);
  }

  /**
   * Like `apply`, for encoded params with one character per byte. The result is canonical JSON.
   * @throws TrunklineError PARAMS_INVALID
   */
  normalize(key: string): string {
    if (this.flat?.test(key)) return key;
    const params = decodeParams(keyBytes(key));
    checkPrecision(key);
    return keyOf(this.apply(params, key.length));
  }
}
