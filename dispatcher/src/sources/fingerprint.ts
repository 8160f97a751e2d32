// Nodes of different releases compare these hashes, so an unchanged file must keep them.
import { writeJson } from '@trunkline/proto/internal';
import { hashOf } from '../core/hash.js';
import { asDictionary, type Dictionary, type Path, sameValue } from '../options/json.js';
import type { Table } from '../options/option.js';
import { kindOf, type ServiceWithSource, type Substitutions } from './build.js';

/** Options with credentials or local paths, in which nodes may differ. */
const LOCAL = ['headers', 'oauth', 'tls', 'proxy', 'module', 'options', 'env'];

const sorted = (values: Dictionary) => Object.entries(values).sort(([a], [b]) => (a < b ? -1 : 1));

/**
 * Hashes the sources that the nodes run themselves, from validated input. Values from placeholders and options at their
 * defaults are left out. Returns undefined if there are no such sources.
 */
export function sourcesFingerprint(
  sources: Readonly<Record<string, Dictionary>>,
  services: readonly ServiceWithSource[],
  placeholders: Substitutions,
): string | undefined {
  const hashedOf = (options: Table, given: Dictionary, at: Path) =>
    sorted(given).flatMap(([key, value]) => {
      if (LOCAL.includes(key)) return [];
      const option = options[key];
      const literal = placeholders.literalOf(value, [...at, key]);
      if (key === 'query') return sorted(asDictionary(literal));
      if (option === undefined || !sameValue(literal, value)) return [[key, literal]];
      const read = option.read(value);
      return option.schema.default !== undefined && sameValue(read, option.read(undefined)) ? [] : [[key, read]];
    });
  const hashed = services.flatMap(({ code, source, providers }, index) => {
    if (source === undefined || providers !== undefined) return [];
    const shared = source.name === undefined ? undefined : sources[source.name];
    const kind = kindOf(shared ?? source);
    return writeJson([
      Number(code),
      hashedOf(kind.service.options, source, ['services', index, 'source']),
      shared && hashedOf(kind.source!.options, shared, ['sources', source.name!]),
    ])!;
  });
  return hashed.length === 0 ? undefined : hashOf(hashed.sort().join()).toString(16);
}
