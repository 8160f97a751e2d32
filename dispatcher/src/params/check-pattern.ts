import { keyBytes, TrunklineError } from '@trunkline/proto/internal';
import { type Dictionary, isObject } from '../options/json.js';
import { hasType, identityOf, isContainer, keyOf, type Rule, shortened } from './rule.js';
import { allPartsOf, choicesOf, fieldNamesOf, fitsFormat, namedRule, typesOf } from './shape.js';

/**
 * Checks the names, types, formats and listed values in the params of an invalidation. The schema's other keywords describe a
 * request before its provider has parsed it, so they may not hold.
 * @throws TrunklineError PARAMS_INVALID
 */
export function checkPattern(rule: Rule, pattern: unknown, path = 'params'): void {
  const types = typesOf(rule);
  if (types?.some((type) => hasType(pattern, type)) === false)
    throw new TrunklineError('PARAMS_INVALID', `${path} must be of type ${types.join(' or ')}, not ${shown(pattern)}`);
  if (typeof pattern === 'string' && !fitsFormat(rule, pattern)) {
    const expected = allPartsOf(rule).find(({ format }) => format?.test(pattern) === false)?.format?.expected;
    throw new TrunklineError('PARAMS_INVALID', `${path} must be ${expected}, not ${shown(pattern)}`);
  }
  if (!isObject(pattern)) {
    const choices = choicesOf(rule);
    if (choices?.some((choice) => identityOf(choice) === identityOf(pattern)) !== false) return;
    throw new TrunklineError('PARAMS_INVALID', `${path} must be one of ${shown(choices)}, not ${shown(pattern)}`);
  }
  for (const [name, value] of Object.entries(pattern)) {
    const field = namedRule(rule, name);
    if (field !== undefined) checkPattern(field, value, `${path}.${name}`);
    else if (!allowsOtherFields(rule)) {
      const known = shortened(fieldNamesOf(rule).join(', ')) || 'none';
      throw new TrunklineError('PARAMS_INVALID', `${path} has no field ${shown(name)}; its fields are: ${known}`);
    }
  }
}

/** Whether a pattern has a scalar for every field that a rule allows. */
export const namesAllFields = (rule: Rule, pattern: Dictionary): boolean =>
  !allowsOtherFields(rule) &&
  fieldNamesOf(rule).every((name) => Object.hasOwn(pattern, name) && !isContainer(pattern[name]));

const shown = (value: unknown): string => shortened(new TextDecoder().decode(keyBytes(keyOf(value))));

function allowsOtherFields(rule: Rule): boolean {
  const parts = allPartsOf(rule);
  const isOpen = ({ additionalProperties: other, patternProperties }: Rule) =>
    patternProperties !== undefined || (other !== undefined && other.source !== false);
  return parts.some(isOpen) || parts.every(({ properties }) => properties === undefined);
}
