import { resolve } from 'node:path';
import type { BodySchema } from '../../bodies/boundary.js';
import { hint } from '../../options/hint.js';
import { asDictionary, asList, type Dictionary, isObject, type Path } from '../../options/json.js';
import type { ContractSchemas } from '../../routing/configuration.js';
import { mayActOnce } from '../../sources/build.js';
import type { JsonDocument, Place } from '../document.js';
import type { RuleOptions } from '../rules.js';
import { hasOnlyRelays, isRelay } from '../serves-rules.js';
import { type Addition, addedOptions } from './additions.js';
import { servicesOf } from './file.js';
import { canBeRelayed, enforcesParams, entryOf, MAX_DELIVERIES, type Supplier } from './kinds.js';
import type { ContractService } from './schema.js';

/** A service of a contract file. */
interface Definition {
  readonly name: string;
  readonly service: ContractService;
  readonly place: Place;
  /** The `providers` of the item in `contracts`, at an edge. */
  readonly relays: { readonly list: unknown; readonly place: Place } | undefined;
}

const within = ({ document, path }: Place, key: string): Place => ({ document, path: [...path, key] });

/**
 * Expands the files of the option `contracts` into entries of the document's `services`, so that all later checks apply
 * to them. Existing entries keep their index. Placeholders must be expanded before, because contracts have none.
 */
export class Contracts {
  /** The complete schemas of the served definitions. */
  readonly schemas: ContractSchemas[] = [];
  /** The bodies that this dispatcher enforces, by code. */
  private readonly bodies = new Map<unknown, BodySchema>();
  /** The codes of the services that an edge does not serve, by name. */
  readonly omitted = new Map<string, number>();
  /** The indexes of the entries that contracts define. */
  readonly indexes = new Set<number>();
  /** The codes of the live services that contracts define, with whether the definition has `public`. */
  readonly isPublic = new Map<number, boolean>();
  /** False if a file has errors, so that its services are unknown. */
  isComplete = true;
  private readonly root: Record<string, unknown>;
  /** The entries without a code that no service has taken yet, by name. */
  private readonly additions = new Map<string, Addition>();

  constructor(
    private readonly document: JsonDocument,
    private readonly options: RuleOptions,
  ) {
    this.root = asDictionary(document.value);
    if (this.root.contracts === undefined) return;
    if (this.root.services === undefined) this.root.services = [];
    if (!Array.isArray(this.root.services)) return;
    this.isComplete = Array.isArray(this.root.contracts);
    this.findAdditions();
    const definitions = asList(this.root.contracts).flatMap((item, index) => this.read(item, ['contracts', index]));
    for (const definition of definitions) this.add(definition);
    this.addDeadLetterQueues();
    this.reportUnusedAdditions();
  }

  /** Returns the body of the service with this code, as a field to add to its definition. */
  bodyOf(code: unknown): { readonly body?: BodySchema } {
    const body = this.bodies.get(code);
    return body === undefined ? {} : { body };
  }

  private get services(): unknown[] {
    return this.root.services as unknown[];
  }

  private findAdditions(): void {
    const { document, additions } = this;
    for (const [index, options] of this.services.entries()) {
      if (!isObject(options) || options.code !== undefined || typeof options.name !== 'string') continue;
      const first = additions.get(options.name);
      if (first === undefined) additions.set(options.name, { index, options });
      else this.discard(index, `duplicate entry; merge it with ${document.placeOf(['services', first.index])}`);
    }
  }

  /** Reports an entry at its name, and excludes it from later checks. */
  private discard(index: number, message: string | undefined): void {
    if (message !== undefined) this.document.report(['services', index, 'name'], message);
    this.document.ignore(['services', index]);
  }

  private read(item: unknown, at: Path): Definition[] {
    const { document } = this;
    const { file, providers } = typeof item === 'string' ? ({ file: item } as Dictionary) : asDictionary(item);
    for (const [index, provider] of asList(providers).entries()) {
      const remedy = 'list other providers in "defaults" or in an entry of "services"';
      if (!isRelay(provider))
        document.report([...at, 'providers', index], `must be a relay, with "kind": "dispatcher"; ${remedy}`);
    }
    const included = this.open(file, typeof item === 'string' ? at : [...at, 'file']);
    const services = included && servicesOf(included);
    if (included === undefined || services === undefined) {
      this.isComplete = false;
      return [];
    }
    const relays =
      providers === undefined ? undefined : { list: providers, place: { document, path: [...at, 'providers'] } };
    return [...services].map(([name, service]) => ({
      name,
      service,
      place: { document: included, path: ['services', name] },
      relays,
    }));
  }

  private open(file: unknown, at: Path): JsonDocument | undefined {
    if (typeof file !== 'string' || file === '') return undefined;
    const { baseDirectory, readContract } = this.options;
    const path = resolve(baseDirectory, file);
    try {
      if (readContract === undefined) throw new Error('contracts cannot be read without the readContract option');
      return this.document.include({ path, name: file }, new TextEncoder().encode(readContract(path)));
    } catch (error) {
      this.document.report(at, `${path}: ${(error as Error).message}`);
      return undefined;
    }
  }

  private add({ name, service, place, relays }: Definition): void {
    const own = this.additions.get(name)?.options ?? {};
    const isServedHere = service.kind !== 'queue' && (own.providers ?? own.source) !== undefined;
    const central = isServedHere ? undefined : relays;
    if (central !== undefined && !canBeRelayed(service)) {
      this.omitted.set(name, service.code);
      return;
    }
    const { code, kind, params, body } = service;
    const defaults = asDictionary(this.root.defaults);
    const providers = own.providers ?? (kind === 'push' ? undefined : defaults.providers);
    const isRelayed = central !== undefined || hasOnlyRelays(providers);
    const supplier = own.source !== undefined ? 'source' : isRelayed ? 'relay' : 'provider';
    checkEnforcedParams(service, supplier, place);
    const inherited = mayActOnce(own.source, this.root.sources) ? { ...defaults, retry: undefined } : defaults;
    const defined = {
      name,
      ...entryOf(service, supplier, inherited),
      ...(central && { providers: central.list }),
      // A program that answers a call may have an effect.
      ...(kind === 'call' && 'command' in asDictionary(own.source) && { retry: false }),
    };
    const index = this.put(defined, kind, place, (key) => (key === 'providers' ? central!.place : within(place, key)));
    if (kind !== 'queue') this.isPublic.set(code, service.public === true);
    if (kind === 'queue') this.limitAttempts(index);
    else if (supplier !== 'relay') this.addBody(name, service, supplier, index);
    this.schemas.push({ code, ...(isObject(params) && { params }), ...(isObject(body) && { body }) });
  }

  /**
   * Adds a defined entry to `services`, merged with the entry of its name, and returns its index.
   * @param placeOf Returns where one of the entry's keys comes from.
   */
  private put(
    defined: Dictionary,
    kind: ContractService['kind'],
    place: Place,
    placeOf: (key: string) => Place,
  ): number {
    const { document, services, additions } = this;
    const addition = additions.get(defined.name as string);
    additions.delete(defined.name as string);
    const index = addition?.index ?? services.length;
    const added = addition === undefined ? {} : addedOptions(document, addition, kind, defined);
    services[index] = { ...defined, ...added };
    this.indexes.add(index);
    if (addition === undefined) document.relocate(['services', index], place);
    document.relocate(['services', index, 'name'], place);
    for (const key of Object.keys(defined))
      if (!Object.hasOwn(added, key) && key !== 'name') document.relocate(['services', index, key], placeOf(key));
    return index;
  }

  private addBody(name: string, { code, kind, body }: ContractService, supplier: Supplier, index: number): void {
    if (isObject(body)) this.bodies.set(code, body);
    else if (body === undefined && (kind === 'call' || kind === 'command')) this.bodies.set(code, false);
    else if (body === true && supplier === 'source') {
      this.document.report(
        ['services', index, 'source'],
        `the body of "${name}" has no JSON Schema, so the undeclared fields of a source cannot be removed; define it with a schema that can be converted to JSON Schema`,
      );
    }
  }

  private limitAttempts(index: number): void {
    const queue = this.services[index] as Record<string, unknown>;
    if (typeof queue.deadLetter === 'number') queue.maxDeliveries ??= MAX_DELIVERIES;
  }

  private addDeadLetterQueues(): void {
    const codes = new Set(this.services.map((entry) => asDictionary(entry).code));
    for (const index of [...this.indexes]) {
      const { name, kind, deadLetter: code } = this.services[index] as Dictionary;
      if (kind !== 'queue' || typeof code !== 'number' || codes.has(code)) continue;
      codes.add(code);
      const place = this.document.locate(['services', index, 'deadLetter']);
      this.put({ code, name: `${name}-dead-letters`, kind }, 'queue', place, () => place);
    }
  }

  private reportUnusedAdditions(): void {
    const names = [...this.indexes].map((index) => (this.services[index] as { name: string }).name);
    for (const [name, { index }] of this.additions) {
      const message = this.omitted.has(name)
        ? `an edge does not serve "${name}", because queues, commands, and per-user and authorized services cannot be relayed; remove this entry`
        : `no contract has a service named ${JSON.stringify(name)}${hint(name, names) || '; add "code" to define a service'}`;
      this.discard(index, this.isComplete ? message : undefined);
    }
  }
}

function checkEnforcedParams(service: ContractService, supplier: Supplier, { document, path }: Place): void {
  if (!enforcesParams(service, supplier)) return;
  const cause = `${supplier === 'source' ? 'a service with a source' : 'a pushed service'} has no handler`;
  if (service.params === true) {
    const remedy = 'define them with a schema that can be converted to JSON Schema';
    document.report([...path, 'params'], `${cause} to check its params; ${remedy}`);
  }
  for (const [index, param] of (service.defaults ?? []).entries())
    document.report(
      [...path, 'defaults', index],
      `${cause} to apply the default of ${param}; remove it from the definition`,
    );
}
