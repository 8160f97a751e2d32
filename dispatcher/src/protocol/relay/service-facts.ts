// What a dispatcher tells its edges about its services (PROTOCOL.md §48).
import type { payload } from '@trunkline/proto/internal';
import type { AccessRole } from '../../access/role.js';
import { declaresEvents, type Keep, type ServiceDefinition } from '../../routing/service.js';
import { type CodeRange, MAX_ROUTES, type Piece, within } from './relay-routes.js';

export type ServiceFacts = Readonly<payload.ServiceFacts>;

/** Returns what a relay's dispatcher has reported, in ascending order of codes. */
export type ReportedFacts = (provider: string) => readonly ServiceFacts[] | undefined;

/** Maximum length of a service's name in the facts, in characters. */
const MAX_NAME = 64;
/** Maximum size of an entry on the wire, apart from its name, in bytes. */
const ENTRY_BYTES = 48;

export const sizeOf = (keep: Keep): number =>
  keep.mode === 'ring' ? keep.size : keep.mode === 'lastPerKey' ? keep.max : 0;

export const isStateMode = (mode: string): boolean => mode === 'last' || mode === 'lastPerKey';

const shortened = (name: string): string => name.slice(0, MAX_NAME).toWellFormed();

/** Pushes are events unless the service retains them as a state. */
function servesOf(service: ServiceDefinition): string {
  const { kind, keep } = service;
  if (kind === 'call') return 'calls';
  return declaresEvents(service) || (kind === 'push' && !isStateMode(keep.mode)) ? 'events' : '';
}

/** Returns the kind that an upstream dispatcher declares, if any. */
export const reportedKind = ({ serves }: ServiceFacts): 'events' | 'call' | undefined =>
  serves === 'calls' ? 'call' : serves === 'events' ? 'events' : undefined;

/** Describes the services that can be relayed and that declare or retain something. */
export function describeServices(pieces: readonly Piece[], reportedBy: ReportedFacts): ServiceFacts[] {
  return pieces.flatMap((piece) => {
    const { service } = piece;
    const { name, keep, perUser, kind } = service;
    if (perUser || kind === 'command') return [];
    const own = { name: shortened(name), keep: keep.mode, size: sizeOf(keep) };
    return declaredParts(piece, reportedBy)
      .filter((part) => part.serves !== '' || keep.mode !== 'none')
      .map(({ from, to, serves }) => ({ from, to, serves, ...own }));
  });
}

/** Divides a piece by what it serves. A relayed service passes on the declarations of its first dispatcher that has any. */
function declaredParts(piece: Piece, reportedBy: ReportedFacts): (CodeRange & { serves: string })[] {
  const { from, to, service } = piece;
  const serves = servesOf(service);
  if (serves !== '' || service.providers === 'dynamic') return [{ from, to, serves }];
  const declaredAt = (provider: string) =>
    [...within(reportedBy(provider) ?? [], piece)].filter((facts) => facts.serves !== '');
  const parts = [];
  let next = from;
  for (const declared of service.providers.map(declaredAt).find(({ length }) => length > 0) ?? []) {
    if (declared.from > next) parts.push({ from: next, to: declared.from - 1, serves });
    parts.push(declared);
    next = declared.to + 1;
  }
  return next > to ? parts : [...parts, { from: next, to, serves }];
}

/** Returns the facts about the codes to which a role may subscribe, as far as they fit into a number of bytes. */
export function factsFor(role: AccessRole, all: readonly ServiceFacts[], room: number): ServiceFacts[] {
  let left = room;
  const fits = ({ name }: ServiceFacts) => {
    left -= ENTRY_BYTES + 3 * name.length;
    return left >= 0;
  };
  const allowed = role.codes('subscribe').flatMap((range) => [...within(all, range)]);
  return allowed.slice(0, MAX_ROUTES).filter(fits);
}

/** Returns the entries of a received list that are in order. */
export function readFacts(received: readonly ServiceFacts[]): ServiceFacts[] {
  const facts: ServiceFacts[] = [];
  for (const each of received.slice(0, MAX_ROUTES)) {
    if (each.from <= each.to && each.from > (facts.at(-1)?.to ?? -1))
      facts.push({ ...each, name: shortened(each.name) });
  }
  return facts;
}
