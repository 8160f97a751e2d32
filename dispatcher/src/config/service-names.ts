import { type AllowedCodes, joinedCodes } from '../access/role.js';
import { hint } from '../options/hint.js';
import { asDictionary, asList, type Dictionary, type Path } from '../options/json.js';
import { parseCode } from '../options/units.js';
import { without } from '../routing/plan/permission-changes.js';
import type { Contracts } from './contracts/include.js';
import type { JsonDocument } from './document.js';

/** Whether a text in a role means a code, a range or all codes, whatever the services are named. */
export const isReserved = (text: string): boolean =>
  text === 'all' || /^\d+$/.test(text) || parseCode(text) !== undefined;

/** Resolves the names by which roles refer to the services of a configuration and its contracts. */
export class ServiceNames {
  /** The names that have been resolved. */
  readonly used = new Set<string>();
  private readonly services: readonly Dictionary[];
  /** The indexes of the entries in `services`, by name. */
  private readonly indexes = new Map<string, number[]>();

  constructor(
    private readonly document: JsonDocument,
    private readonly contracts: Pick<Contracts, 'omitted' | 'isComplete'>,
  ) {
    this.services = asList(asDictionary(document.value).services).map(asDictionary);
    for (const [index, { name, code }] of this.services.entries()) {
      if (typeof name !== 'string' || code === undefined) continue;
      if (this.indexes.get(name)?.push(index) === undefined) this.indexes.set(name, [index]);
    }
  }

  /**
   * Returns whether a name identifies one service, and reports it otherwise.
   * @param expected Says what else the value can be.
   */
  check(at: Path, name: string, expected: string, place: 'value' | 'key' = 'value'): boolean {
    const { document, contracts } = this;
    const [first, second] = this.indexes.get(name) ?? [];
    if (first !== undefined && second !== undefined) {
      const both = [first, second].map((index) => document.placeOf(['services', index])).join(' and ');
      document.report(at, `the name ${JSON.stringify(name)} belongs to ${both}; use their codes, or rename one`, place);
      return false;
    }
    if (first !== undefined || contracts.omitted.has(name)) return true;
    const advice = hint(name, [...this.indexes.keys(), ...contracts.omitted.keys()]) || `; ${expected}`;
    if (contracts.isComplete) document.report(at, `no service is named ${JSON.stringify(name)}${advice}`, place);
    return false;
  }

  /** Warns if a text that means codes is also the name of a service with other codes. */
  checkReserved(at: Path, text: string): void {
    const index = this.indexes.get(text)?.find((each) => String(this.services[each]!.code) !== text);
    if (index === undefined) return;
    const meaning = text === 'all' ? 'all codes' : text.includes('-') ? 'a range of codes' : 'a code';
    const service = this.document.placeOf(['services', index]);
    this.document.warn(at, `"${text}" means ${meaning} here, not the service of that name at ${service}; rename it`);
  }

  /** Returns the codes that a service serves. Those of a range exclude the narrower entries in it. */
  codesOf(name: string): AllowedCodes[] {
    this.used.add(name);
    const [index] = this.indexes.get(name) ?? [];
    const own = parseCode(index === undefined ? this.contracts.omitted.get(name) : this.services[index]!.code);
    if (own === undefined) return [];
    if (own.from === own.to) return [own];
    const all = this.services.flatMap(({ code }) => parseCode(code) ?? []);
    return without([own], joinedCodes(all.filter(({ from, to }) => to - from < own.to - own.from)));
  }
}
