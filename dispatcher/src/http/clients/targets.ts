import { TrunklineError } from '@trunkline/proto';
import { shortened } from '../../params/rule.js';
import type { Peer } from '../../peers/peer.js';
import type { Configuration } from '../../routing/configuration.js';
import { invalidOption } from './options.js';

const MAX_CODE = 0xffff_ffff;
/** Stands for a name that belongs to several codes. */
const AMBIGUOUS = 0;

type Permission = 'subscribe' | 'provide' | 'publish';
type Names = Readonly<Record<Permission, ReadonlyMap<string, number>>>;

export type TargetUser = Pick<Peer, 'core' | 'principal' | 'subject'>;

const indexes = new WeakMap<Configuration, Names>();

function indexOf(entries: Iterable<readonly [name: string, code: number]>): Map<string, number> {
  const codes = new Map<string, number>();
  for (const [name, code] of entries) codes.set(name, codes.has(name) ? AMBIGUOUS : code);
  return codes;
}

/** Returns the codes of the configured services and queues by name. */
export function namesOf(configuration: Configuration): Names {
  const known = indexes.get(configuration);
  if (known !== undefined) return known;
  const { services, queues } = configuration;
  const live = indexOf(services.map(({ name, from, to }) => [name, from === to ? from : AMBIGUOUS] as const));
  const names = {
    subscribe: live,
    provide: live,
    publish: indexOf(queues.map(({ name, code }) => [name, code] as const)),
  };
  indexes.set(configuration, names);
  return names;
}

/** Returns the code that a percent-encoded code or name stands for, if there is one. */
export function findTarget(configuration: Configuration, verb: Permission, segment: string): number | undefined {
  const target = decoded(segment) ?? '';
  const found = /^\d+$/.test(target) ? Number(target) : namesOf(configuration)[verb].get(target);
  return found !== undefined && found >= 1 && found <= MAX_CODE ? found : undefined;
}

function decoded(segment: string): string | undefined {
  try {
    return segment.includes('%') ? decodeURIComponent(segment) : segment;
  } catch {
    return undefined;
  }
}

/** @throws TrunklineError OPTION_INVALID */
export function decodeTarget(segment: string): string {
  const target = decoded(segment);
  if (target === undefined) throw invalidOption('the path has an invalid percent-encoding');
  return target;
}

/**
 * Resolves the code or configured name in a path, and checks that the session may use it.
 * @throws TrunklineError FORBIDDEN, UNKNOWN_SERVICE or OPTION_INVALID.
 */
export function resolveTarget(
  configuration: Configuration,
  peer: TargetUser,
  verb: Permission,
  segment: string,
): number {
  const target = decodeTarget(segment);
  const code = findTarget(configuration, verb, segment);
  authorizeTarget(peer, verb, target, code);
  if (code !== undefined) return code;
  const shown = shortened(target);
  const kind = verb === 'publish' ? 'queue' : 'live service';
  const isAmbiguous = namesOf(configuration)[verb].get(target) === AMBIGUOUS;
  const problem = isAmbiguous
    ? `the name ${shown} belongs to several codes: use a code`
    : `no ${kind} is named ${shown}`;
  throw new TrunklineError('UNKNOWN_SERVICE', problem);
}

/** A restricted role is refused an unknown name like a forbidden one, so it cannot find out which names exist. */
export function allowsTarget({ principal: { role } }: TargetUser, verb: Permission, code: number | undefined): boolean {
  return code === undefined ? role.allowsAll(verb, 1, MAX_CODE) : role.allows(verb, code);
}

/** @throws TrunklineError FORBIDDEN */
export function authorizeTarget(peer: TargetUser, verb: Permission, target: string, code: number | undefined): void {
  if (allowsTarget(peer, verb, code)) return;
  const shown = shortened(target);
  peer.core.audit.note(peer.subject, verb, code === undefined ? shown : `${code}`, 'FORBIDDEN');
  throw peer.principal.role.refusal(
    verb === 'provide' ? `lacks the permission "provide" for ${shown}` : `may not use ${shown}`,
  );
}
