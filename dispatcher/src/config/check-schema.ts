import { shown } from '@trunkline/proto/internal';
import type { ErrorObject, ValidateFunction } from 'ajv';
import { hint } from '../options/hint.js';
import { hasType } from '../options/json.js';
import type { Schema } from '../options/option.js';
import type { JsonDocument } from './document.js';
import type { Path } from './problems.js';

/** Reports every JSON Schema violation in the document. Returns true if there are none. */
export function checkSchema(
  document: Pick<JsonDocument, 'value' | 'report' | 'placeOf'>,
  validate: ValidateFunction,
): boolean {
  if (validate(document.value)) return true;
  const errors = validate.errors ?? [];
  const unions = errors.filter((error) => error.keyword === 'anyOf');
  for (const error of errors) {
    if (unions.some((union) => isIrrelevant(error, union))) continue;
    const path = pathOf(error, document.value);
    if (error.keyword === 'additionalProperties') {
      const key = String(error.params.additionalProperty);
      const known = Object.keys((error.parentSchema as Schema).properties ?? {});
      document.report([...path, key], `unknown key${hint(key, known)}`, 'key');
    } else if (error.keyword === 'propertyNames') {
      const { title } = error.schema as Schema;
      document.report([...path, String(error.params.propertyName)], `the key must be ${title}`, 'key');
    } else if (error.keyword === 'required') {
      document.report(path, `the required key "${error.params.missingProperty}" is missing`);
    } else if (error.keyword === 'uniqueItems') {
      const [first, second] = [Number(error.params.i), Number(error.params.j)].sort((a, b) => a - b) as [
        number,
        number,
      ];
      document.report([...path, second], `duplicate value; first defined at ${document.placeOf([...path, first])}`);
    } else if (error.propertyName === undefined) {
      document.report(path, messageOf(error));
    }
  }
  return false;
}

/**
 * Whether a schema error is noise from an `anyOf`. Ajv reports errors for every alternative, but only those of the
 * alternative with the value's type are useful. If no alternative has that type, only the `anyOf` error itself is kept.
 */
function isIrrelevant(error: ErrorObject, union: ErrorObject): boolean {
  const branches = union.schema as readonly Schema[];
  const matchingBranch = branches.findIndex(({ type }) => hasType(union.data, type));
  if (error === union) return matchingBranch >= 0;
  if (error.instancePath !== union.instancePath || !error.schemaPath.startsWith(`${union.schemaPath}/`)) return false;
  return matchingBranch < 0 || !error.schemaPath.startsWith(`${union.schemaPath}/${matchingBranch}/`);
}

function messageOf(error: ErrorObject): string {
  const schema = error.parentSchema as Schema;
  if (error.keyword === 'minItems') return 'the list must not be empty';
  const guess =
    error.keyword === 'enum' && typeof error.data === 'string' ? hint(error.data, schema.enum as string[]) : '';
  const found = schema.writeOnly === true ? '' : `, not ${shown(error.data)}`;
  return `must be ${schema.title ?? 'something else'}${found}${guess}`;
}

/** Converts an Ajv JSON pointer to a path. A segment becomes a numeric index only if its parent is an array. */
function pathOf(error: ErrorObject, root: unknown): Path {
  const path: (string | number)[] = [];
  let value = root;
  for (const segment of error.instancePath.split('/').slice(1)) {
    const key = segment.replaceAll('~1', '/').replaceAll('~0', '~');
    path.push(Array.isArray(value) ? Number(key) : key);
    value = (value as Readonly<Record<string, unknown>> | undefined)?.[key];
  }
  return path;
}
