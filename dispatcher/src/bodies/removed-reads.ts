// A role's filter runs after the undeclared fields of a body have been removed, so it must not depend on one.
import { ANY_MEMBER, type FieldPath, type FieldRead } from '../filters/field-reads.js';
import type { Shape } from './shape.js';

/**
 * Where the attributes of a service's messages come from.
 * - `fields`: they can only be copies of declared fields, as for a source.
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
  const [root, ...steps] = (shape && reads.find(isRemoved)?.path) ?? [];
  return root && `reads ${String(root)}${steps.map((step) => (step === ANY_MEMBER ? '[…]' : `.${step}`)).join('')}`;
}
