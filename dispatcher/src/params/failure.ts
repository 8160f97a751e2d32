import { TrunklineError } from '@trunkline/proto';
import { shortened } from './rule.js';

/** A field name or an array index. */
export type Step = string | number;

/**
 * The reason why a value does not match a rule. Its path is relative to that value, so a failure stays valid wherever
 * the value is checked again.
 */
export interface Failure {
  readonly problem: string;
  /** The types or the values that the rule allows, if the value is none of them. */
  readonly types?: readonly string[];
  readonly values?: string;
  /** The field or item that failed, with its own failure. */
  readonly inner?: { readonly step: Step; readonly failure: Failure; readonly isTag: boolean };
  readonly depth?: number;
}

export const wrongType = (types: readonly string[]): Failure => ({
  problem: types.length === 0 ? 'is not allowed' : `must be of type ${types.join(' or ')}`,
  types,
});

export const wrongValue = (values: string): Failure => ({ problem: `must be one of ${values}`, values });

export const within = (step: Step, failure: Failure, isTag = false): Failure => ({
  problem: failure.problem,
  inner: { step, failure, isTag },
  depth: (failure.depth ?? 0) + 1,
});

export const UNKNOWN_FIELD: Failure = { problem: 'is not a known field' };

/** Explains why no alternative of a union matches, with the failure of the alternative that the sender probably meant. */
export function unionFailure(failures: readonly Failure[]): Failure {
  const ofRightType = failures.filter(({ types }) => types === undefined);
  if (ofRightType.length === 0) return wrongType([...new Set(failures.flatMap(({ types }) => types!))]);
  const meant = ofRightType.filter(({ values, inner }) => values === undefined && inner?.isTag !== true);
  if (meant.length > 0) return meant.reduce((best, each) => ((each.depth ?? 0) > (best.depth ?? 0) ? each : best));
  const step = ofRightType[0]!.inner?.step;
  const lists = ofRightType.flatMap((each) => (each.inner?.step === step ? (each.inner?.failure ?? each).values! : []));
  const merged = wrongValue(shortened([...new Set(lists)].join(', ')));
  return step === undefined ? merged : within(step, merged, true);
}

/** @param subject The name of the value in the message. */
export function errorOf(subject: string, failure: Failure): TrunklineError {
  let path = '';
  const steps: Step[] = [];
  for (let { inner } = failure; inner !== undefined; inner = inner.failure.inner) {
    const { step } = inner;
    steps.push(step);
    path += typeof step === 'string' && /^[A-Za-z_]\w*$/.test(step) ? `.${step}` : `[${JSON.stringify(step)}]`;
  }
  const issues = [{ path: steps, message: failure.problem }];
  return new TrunklineError('PARAMS_INVALID', `${subject}${shortened(path)} ${failure.problem}`, { issues });
}
