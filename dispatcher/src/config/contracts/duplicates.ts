import { asDictionary, asList } from '../../options/json.js';
import { parseCode } from '../../options/units.js';
import type { JsonDocument } from '../document.js';

/**
 * Reports two services with one name or one code, if a contract defines either.
 * @param defined The indexes of the entries that contracts define.
 */
export function checkDuplicates(document: JsonDocument, defined: ReadonlySet<number>): void {
  if (defined.size === 0) return;
  const services = asList(asDictionary(document.value).services).map(asDictionary);
  const [names, codes] = [new Map<unknown, number>(), new Map<unknown, number>()];
  const label = (index: number) => JSON.stringify(services[index]!.name ?? String(services[index]!.code));
  // The contracts come first, so that an entry of `services` gets the error.
  for (const index of new Set([...defined, ...services.keys()])) {
    const { name } = services[index]!;
    const range = parseCode(services[index]!.code);
    if (range === undefined) continue;
    const code = range.from === range.to ? range.from : undefined;
    const [namesake, owner] = [names.get(name), codes.get(code)];
    if (namesake !== undefined) {
      const remedy = defined.has(index)
        ? 'rename one of them'
        : 'rename this one, or remove "code" to add options to it';
      const other = document.placeOf(['services', namesake, 'name']);
      document.report(
        ['services', index, 'name'],
        `the service ${label(index)} is already defined at ${other}; ${remedy}`,
      );
    }
    if (owner !== undefined && owner !== namesake) {
      const other = `${label(owner)} at ${document.placeOf(['services', owner, 'code'])}`;
      document.report(
        ['services', index, 'code'],
        `${label(index)} has the same code ${code} as ${other}; change one of them`,
      );
    }
    // The general check of codes would report the pair again, at the later of the two.
    if (owner !== undefined) document.ignore(['services', Math.max(owner, index), 'code']);
    if (!defined.has(index)) continue;
    names.set(name, namesake ?? index);
    codes.set(code, owner ?? index);
  }
}
