import { Boundary } from '../../bodies/boundary.js';
import { removedRead } from '../../bodies/removed-reads.js';
import { fieldReadsOf } from '../../filters/field-reads.js';
import type { Configuration } from '../../routing/configuration.js';
import type { JsonDocument } from '../document.js';

/** Reports the filters that read a field which a service of their role, or a recording of one, does not declare. */
export function checkRoleFilters(document: JsonDocument, configuration: Configuration) {
  const { access, services, sources, contractSchemas = [] } = configuration;
  const sourced = new Set(sources?.services.map(({ code }) => code));
  const bodies = new Map(contractSchemas.map(({ code, body }) => [code, body]));
  const boundaries = new Map<number, Boundary>();
  for (const { name: role, filter, codes } of access?.roles ?? []) {
    const reads = filter === '' || bodies.size === 0 ? [] : fieldReadsOf(filter);
    const allows = (verb: 'subscribe' | 'consume', code = 0) =>
      codes[verb].some(({ from, to }) => from <= code && code <= to);
    for (const { from: code, to, name, record, push } of reads.length === 0 ? [] : services) {
      const body = code === to ? bodies.get(code) : undefined;
      if (body === undefined || !(allows('subscribe', code) || allows('consume', record?.queue))) continue;
      const { shape } = boundaries.getOrInsertComputed(code, () => new Boundary(body));
      const removed = removedRead(reads, shape, push ? 'own' : sourced.has(code) ? 'fields' : 'either');
      if (removed === undefined) continue;
      document.report(
        ['access', 'roles', role, 'filter'],
        `this filter ${removed}, which the body of "${name}" does not declare, so it is removed before filters run; declare the field in every alternative and read it from body, filter on key or tag, or grant "${name}" in another role`,
      );
    }
  }
}
