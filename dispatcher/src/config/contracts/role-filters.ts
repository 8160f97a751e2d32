import { Boundary } from '../../bodies/boundary.js';
import { removedRead, unsetRead } from '../../bodies/removed-reads.js';
import { type FieldRead, fieldReadsOf } from '../../filters/field-reads.js';
import type { Configuration } from '../../routing/configuration.js';
import type { JsonDocument } from '../document.js';

/** The attributes that the dispatcher itself gives to a message of a recording. */
const RECORDED: readonly unknown[] = ['originCode', 'originParams', 'originRemoved', 'redriveGroup'];

const isOfSender = ({ path: [root, name] }: FieldRead) => root !== 'attrs' || !RECORDED.includes(name);

/** Reports the filters that depend on a field or attribute which a service of their role, or a recording of one, lacks. */
export function checkRoleFilters(document: JsonDocument, configuration: Configuration) {
  const { access, services, sourceServices = [], contractSchemas = [] } = configuration;
  const sourced = new Set(sourceServices.flatMap(({ codes }) => codes));
  const bodies = new Map(contractSchemas.map(({ code, body }) => [code, body]));
  const boundaries = new Map<number, Boundary>();
  for (const { name: role, filter, codes } of access?.roles ?? []) {
    const all = filter === '' || bodies.size + sourced.size === 0 ? [] : fieldReadsOf(filter);
    const allows = (verb: 'subscribe' | 'consume', code = 0) =>
      codes[verb].some(({ from, to }) => from <= code && code <= to);
    const report = (problem: string, name: string) =>
      document.report(
        ['access', 'roles', role, 'filter'],
        `this filter ${problem}, or grant "${name}" in another role`,
      );
    for (const { from: code, to, name, record, push, lacksAttributes } of all.length === 0 ? [] : services) {
      const isSubscribed = allows('subscribe', code);
      if (code !== to || !(isSubscribed || (record?.queue !== undefined && allows('consume', record.queue)))) continue;
      const reads = isSubscribed ? all : all.filter(isOfSender);
      const body = bodies.get(code);
      const shape = body && boundaries.getOrInsertComputed(code, () => new Boundary(body)).shape;
      const unset = lacksAttributes && unsetRead(reads, `"${name}"`);
      const removed = removedRead(reads, shape, push ? 'own' : sourced.has(code) ? 'fields' : 'either');
      if (unset) report(unset, name);
      else if (removed) {
        report(
          `${removed}, which the body of "${name}" does not declare, so it is removed before filters run; declare the field in every alternative and read it from body, filter on key or tag`,
          name,
        );
      }
    }
  }
}
