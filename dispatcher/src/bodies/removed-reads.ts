// A role's filter runs after the undeclared fields of a body have been removed, so it must not depend on one.
import { ANY_MEMBER, type FieldPath, type FieldRead } from '../filters/field-reads.js';
import type { Shape } from './shape.js';

/**
 * Where the attributes of a service's messages come from.
 * - `fields`: they can only be copies of declared fields, as for a source or `trunkline provide`.
 * - `own`: the sender sets them, as for a push.
 * - `either`: a provider sets them, or is `trunkline provide`, which copies them.
 */
export type AttributeOrigin = 'fields' | 'own' | 'either';

/**
 * Whether the boundary lets a value pass at a path. A path below a single value finds nothing to remove.
 * @param isAlways Whether it must pass in every alternative of a union.
 */
function passes(shape: Shape, [step, ...rest]: FieldPath, isAlways: boolean): boolean {
  const branches = step === ANY_MEMBER ? [...shape.object, ...shape.array] : shape.object;
  if (step === undefined || branches.length === 0) return true;
  // The filter inspects the names of an object's fields.
  if (step === ANY_MEMBER && rest.length === 0)
    return shape.array.length > 0 || shape.object.some(({ allowsOthers }) => allowsOthers);
  return branches[isAlways && step !== ANY_MEMBER ? 'every' : 'some']((branch) => {
    if (branch.isOpen) return true;
    return (step === ANY_MEMBER ? branch.members() : [branch.field(step)]).some(
      (inner) => inner && passes(inner, rest, isAlways),
    );
  });
}

/** Describes the first field that a filter depends on and a body lacks, as in "reads body.owner". */
export function removedRead(reads: readonly FieldRead[], shape: Shape | undefined, origin: AttributeOrigin) {
  const isRemoved = ({ path: [root, ...path], opensIfAbsent }: FieldRead) => {
    if (root === 'body') return !passes(shape!, path, opensIfAbsent);
    const isCopied = origin === 'fields' || (origin === 'either' && opensIfAbsent);
    // A line that becomes a string loses all its attributes.
    return isCopied && (shape!.isText || !passes(shape!, path, opensIfAbsent));
  };
  const read = shape && reads.find(isRemoved);
  return read && `reads ${textOf(read.path)}`;
}

/** Explains why a filter hides nothing of a service whose source sets no attributes, if it can match without them. */
export function unsetRead(reads: readonly FieldRead[], service: string): string | undefined {
  const read = reads.find(({ path, opensIfAbsent }) => path[0] === 'attrs' && opensIfAbsent);
  if (read === undefined) return undefined;
  const [attribute, field] = [textOf(read.path), textOf(read.path.with(0, 'body'))];
  return `can match because ${attribute} is absent, and the source of ${service} sets no attributes; read ${field} instead`;
}

const textOf = ([root, ...steps]: FieldPath): string =>
  String(root) + steps.map((step) => (step === ANY_MEMBER ? '[…]' : `.${step}`)).join('');
