// A role's filter runs after the undeclared fields of a body have been removed, so it must not depend on one.
import { Boundary } from '../../bodies/boundary.js';
import type { Shape } from '../../bodies/shape.js';
import { ANY_MEMBER, type BodyPath, bodyPathsOf } from '../../filters/body-paths.js';
import type { Configuration } from '../../routing/configuration.js';
import type { JsonDocument } from '../document.js';

/** Whether the boundary lets a value pass at a path. A path below a single value finds nothing to remove. */
function keeps(shape: Shape, [step, ...rest]: BodyPath): boolean {
  const branches = step === ANY_MEMBER ? [...shape.object, ...shape.array] : shape.object;
  if (step === undefined || branches.length === 0) return true;
  return branches.some((branch) => {
    if (branch.isOpen) return true;
    return (step === ANY_MEMBER ? branch.members() : [branch.field(step)]).some((inner) => inner && keeps(inner, rest));
  });
}

const pathText = (path: BodyPath): string =>
  `body${path.map((step) => (step === ANY_MEMBER ? '[…]' : `.${step}`)).join('')}`;

/** Reports the filters that read a field which a service of their role, or a recording of one, does not declare. */
export function checkRoleFilters(document: JsonDocument, { access, services, contractSchemas = [] }: Configuration) {
  const bodies = new Map(contractSchemas.map(({ code, body }) => [code, body]));
  const shapes = new Map<number, Shape | undefined>();
  for (const { name: role, filter, codes } of access?.roles ?? []) {
    const paths = filter === '' || bodies.size === 0 ? [] : bodyPathsOf(filter);
    const allows = (verb: 'subscribe' | 'consume', code = 0) =>
      codes[verb].some(({ from, to }) => from <= code && code <= to);
    for (const { from: code, to, name, record } of paths.length === 0 ? [] : services) {
      const body = code === to ? bodies.get(code) : undefined;
      if (body === undefined || !(allows('subscribe', code) || allows('consume', record?.queue))) continue;
      if (!shapes.has(code)) shapes.set(code, new Boundary(body).shape);
      const shape = shapes.get(code);
      const removed = shape && paths.find((path) => !keeps(shape, path));
      if (removed === undefined) continue;
      document.report(
        ['access', 'roles', role, 'filter'],
        `this filter reads ${pathText(removed)}, which the body of "${name}" does not declare, so it is removed before filters run; declare the field, filter on key, tag or attrs, or grant "${name}" in another role`,
      );
    }
  }
}
