import {
  AccessRole,
  type AllowedCodes,
  allCodes,
  FULL_ROLE,
  joinedCodes,
  type RoleDefinition,
} from '../../access/role.js';
import { listText } from '../../core/words.js';
import { sameValue } from '../../options/json.js';
import type { Configuration, ConfiguredQueue } from '../configuration.js';
import { ForwardingTable } from '../forwarding-table.js';
import { type Clients, groupClients } from './clients.js';
import { type Effect, labelOf, quoted } from './effect.js';
import {
  ALL_HOSTS,
  type CodeOption,
  changedConditions,
  changedRestrictions,
  codeOptions,
  codesOf,
  common,
  extraPermissions,
  type Permissions,
  without,
} from './permission-changes.js';

/** A service or queue of a configuration. */
interface Entry extends AllowedCodes {
  readonly name: string;
  readonly isQueue: boolean;
}

/** An entry at codes that it did not have before. If only its codes have changed, `previous` is the old entry. */
interface Arrival {
  readonly entry: Entry;
  readonly previous: Entry | undefined;
}

/** Lists who gains or loses access to what, also because a service has moved into or out of a role's codes. */
export function accessEffects(running: Configuration, next: Configuration): Effect[] {
  const [old, fresh] = [entriesOf(running), entriesOf(next)];
  const arrivals = arrivalsOf(old, fresh);
  const renamed = amqpRenames(running, next);
  const separations = SEPARATIONS.map((each) => separationChanges(each, running, next));
  const effects = groupClients(running, next).flatMap((clients) => [
    ...roleEffects(clients, old, fresh),
    ...arrivalEffects(clients, arrivals),
    ...separations.flatMap((changes) => separationEffects(clients, changes, fresh)),
    ...amqpNameEffects(clients, renamed),
  ]);
  return [...effects, ...admissionEffects(running, next)];
}

const rangeText = ({ from, to }: AllowedCodes) => (from === to ? String(from) : `${from}-${to}`);
const entryText = (entry: Entry) => labelOf(entry.name, rangeText(entry));

const entriesOf = ({ services, queues }: Configuration): Entry[] => [
  ...services.map(({ from, to, name }) => ({ from, to, name, isQueue: false })),
  ...queues.map(({ code, name }) => ({ from: code, to: code, name, isQueue: true })),
];

function arrivalsOf(old: readonly Entry[], fresh: readonly Entry[]): Arrival[] {
  const placeOf = (entry: Entry) => `${entry.isQueue} ${rangeText(entry)}`;
  const [before, after] = [old, fresh].map((entries) => new Map(entries.map((entry) => [placeOf(entry), entry.name])));
  const left = new Map(old.filter((entry) => after!.get(placeOf(entry)) !== entry.name).map((one) => [one.name, one]));
  const served = joinedCodes(old.filter(({ isQueue }) => !isQueue));
  return fresh.flatMap((entry) => {
    const name = before!.get(placeOf(entry));
    const previous = left.get(entry.name);
    // A new name at the same codes is a rename, unless it comes from other codes.
    if (name === entry.name || (name !== undefined && previous === undefined)) return [];
    // A new entry for codes that a range has served makes nothing new available.
    if (previous === undefined && !entry.isQueue && without([entry], served).length === 0) return [];
    return { entry, previous: previous?.isQueue === entry.isQueue ? previous : undefined };
  });
}

const appliesTo = ({ isQueue }: Entry, option: CodeOption) =>
  isQueue === (option === 'publish' || option === 'consume' || option === 'adminQueues');

/** Formats ranges with the names of the entries in them, such as `1000-1999 (prices and rates)`. */
function codesText(ranges: readonly AllowedCodes[], entries: readonly Entry[], option: CodeOption): string {
  if (sameValue(ranges, allCodes())) return 'all codes';
  const names = entries
    .filter(
      (entry) => appliesTo(entry, option) && entry.name !== rangeText(entry) && common([entry], ranges).length > 0,
    )
    .map(({ name }) => name);
  return `${listText(ranges.map(rangeText))}${names.length === 0 ? '' : ` (${listText(names)})`}`;
}

function effectOf(kind: Effect['kind'], { names }: Clients, what: string, permissions: Effect['permissions']): Effect {
  const who = names.length > 10 ? `${names.slice(0, 9).join(', ')} and ${names.length - 9} more` : names.join(', ');
  return { kind, text: `${who}: ${what}`, clients: names, ...(permissions && { permissions }) };
}

function permissionEffect(
  kind: 'granted' | 'revoked',
  clients: Clients,
  extra: Permissions,
  entries: readonly Entry[],
): Effect[] {
  const { codes, admin, amqp } = extra;
  const options = codeOptions.filter((option) => codes[option].length > 0);
  const parts = [
    ...options.map((option) => `${option} on ${codesText(codes[option], entries, option)}`),
    ...(admin.length === 0 ? [] : [`admin ${admin.join(', ')}`]),
    ...amqp.map((host) => `AMQP in ${host === ALL_HOSTS ? 'all virtual hosts' : quoted(host)}`),
  ];
  if (parts.length === 0) return [];
  const [role, other] = kind === 'granted' ? [clients.after, clients.before] : [clients.before, clients.after];
  const isAll = role === FULL_ROLE.definition;
  const rest = other === undefined || kind === 'granted' ? '' : `, except for the role ${quoted(other.name)}`;
  const permissions = {
    ...Object.fromEntries(options.map((option) => [option, codes[option].map(rangeText)])),
    ...(admin.length > 0 && { admin }),
    ...(amqp.length > 0 && { amqp }),
  };
  return [effectOf(kind, clients, `${kind} ${isAll ? `full access${rest}` : parts.join('; ')}`, permissions)];
}

const RULE_TEXTS = {
  unrestricted: 'no "restrict" rule applies any longer to',
  restricted: 'a "restrict" rule now applies to',
  conditions: 'another "restrict" rule applies to',
};

function roleEffects(clients: Clients, old: readonly Entry[], fresh: readonly Entry[]): Effect[] {
  const { before, after } = clients;
  if (sameValue(before, after)) return [];
  const effects = [
    ...permissionEffect('granted', clients, extraPermissions(after, before), fresh),
    ...permissionEffect('revoked', clients, extraPermissions(before, after), old),
  ];
  if (before === undefined || after === undefined) return effects;
  for (const [kind, changed] of Object.entries(changedRestrictions(before, after))) {
    const ranges = changed.length === 0 ? [] : common(changed, joinedCodes(fresh.filter(({ isQueue }) => !isQueue)));
    if (ranges.length === 0) continue;
    const what = `${RULE_TEXTS[kind as keyof typeof RULE_TEXTS]} ${codesText(ranges, fresh, 'subscribe')}`;
    effects.push(effectOf(kind as Effect['kind'], clients, what, { subscribe: ranges.map(rangeText) }));
  }
  if (before.filter !== after.filter) {
    const kind = after.filter === '' ? 'unrestricted' : before.filter === '' ? 'restricted' : 'conditions';
    const what = { unrestricted: 'no', restricted: 'a new', conditions: 'another' }[kind];
    effects.push(effectOf(kind, clients, `${what} "filter" applies to their messages`, undefined));
  }
  const others = changedConditions(before, after);
  if (others.length > 0)
    effects.push(effectOf('conditions', clients, `other ${listText(others.map(quoted))} rules apply`, undefined));
  return effects;
}

/** Lists the effects that a role's unchanged codes have on new and moved entries. */
function arrivalEffects(clients: Clients, arrivals: readonly Arrival[]): Effect[] {
  const { before, after } = clients;
  if (before === undefined || after === undefined || after === FULL_ROLE.definition) return [];
  const allows = (role: RoleDefinition, option: CodeOption, entry: Entry | undefined) =>
    entry !== undefined && appliesTo(entry, option) && common([entry], codesOf(role, option)).length > 0;
  const hasRule = ({ restrictions = [] }: RoleDefinition, entry: Entry) =>
    without([entry], joinedCodes(restrictions)).length === 0;
  const tests = {
    granted: (option: CodeOption, { entry, previous }: Arrival) =>
      allows(after, option, entry) && allows(before, option, entry) && !allows(before, option, previous),
    revoked: (option: CodeOption, { entry, previous }: Arrival) =>
      allows(before, option, previous) && allows(after, option, previous) && !allows(after, option, entry),
    unrestricted: (option: CodeOption, arrival: Arrival) =>
      keepsAccess(option, arrival) && hasRule(before, arrival.previous!) && !hasRule(after, arrival.entry),
    restricted: (option: CodeOption, arrival: Arrival) =>
      keepsAccess(option, arrival) && !hasRule(before, arrival.previous!) && hasRule(after, arrival.entry),
  };
  const keepsAccess = (option: CodeOption, { entry, previous }: Arrival) =>
    option === 'subscribe' && allows(before, option, previous) && allows(after, option, entry);
  return Object.entries(tests).flatMap(([kind, test]) => {
    const found = codeOptions
      .map((option) => [option, arrivals.filter((arrival) => test(option, arrival)).map(({ entry }) => entry)] as const)
      .filter(([, entries]) => entries.length > 0);
    if (found.length === 0) return [];
    const lead = RULE_TEXTS[kind as keyof typeof RULE_TEXTS];
    const parts = found.map(([option, entries]) => `${lead ?? `${option} on`} ${listText(entries.map(entryText))}`);
    const permissions = Object.fromEntries(found.map(([option, entries]) => [option, entries.map(rangeText)]));
    return effectOf(
      kind as Effect['kind'],
      clients,
      `${lead === undefined ? `${kind} ` : ''}${parts.join('; ')}`,
      permissions,
    );
  });
}

/** The service options that keep the data of users apart. */
const SEPARATIONS = [
  { option: 'perUser', limit: 'limits each client to its own data in' },
  { option: 'authorize', limit: 'limits clients to the data that the application allows in' },
] as const;
type Separation = (typeof SEPARATIONS)[number];
type SeparationChanges = Separation & Record<'restricted' | 'unrestricted', readonly AllowedCodes[]>;

/** Returns the codes that gain or lose an option, also by passing to another entry. */
function separationChanges(separation: Separation, running: Configuration, next: Configuration): SeparationChanges {
  const [old, fresh] = [running, next].map(({ services }) => new ForwardingTable(services).pieces());
  const codes = (pieces: typeof old, isSet: boolean) =>
    joinedCodes(pieces!.filter(({ service }) => (service[separation.option] !== undefined) === isSet));
  return {
    ...separation,
    restricted: common(codes(old, false), codes(fresh, true)),
    unrestricted: common(codes(old, true), codes(fresh, false)),
  };
}

function separationEffects(clients: Clients, changes: SeparationChanges, entries: readonly Entry[]): Effect[] {
  const { after } = clients;
  if (after === undefined) return [];
  return (['restricted', 'unrestricted'] as const).flatMap((kind) => {
    const ranges = common(changes[kind], codesOf(after, 'subscribe'));
    if (ranges.length === 0) return [];
    const change = `"${changes.option}" ${kind === 'restricted' ? 'now' : 'no longer'} ${changes.limit}`;
    const what = `${change} ${codesText(ranges, entries, 'subscribe')}`;
    return effectOf(kind, clients, what, { subscribe: ranges.map(rangeText) });
  });
}

/** A queue that gains, loses or changes its AMQP name. */
interface AmqpRename {
  readonly queue: ConfiguredQueue;
  readonly previous: ConfiguredQueue['amqp'];
}

function amqpRenames(running: Configuration, next: Configuration): AmqpRename[] {
  const names = new Map(running.queues.map(({ code, amqp }) => [code, amqp]));
  const queues = next.amqp === undefined ? [] : next.queues;
  return queues
    .map((queue) => ({ queue, previous: names.get(queue.code) }))
    .filter(({ queue, previous }) => !sameValue(queue.amqp, previous));
}

/** Lists the effects that a role's AMQP patterns have on queues with other names. */
function amqpNameEffects(clients: Clients, renames: readonly AmqpRename[]): Effect[] {
  const { before, after } = clients;
  if (renames.length === 0 || before === undefined || after === undefined || after === FULL_ROLE.definition) return [];
  const [old, fresh] = [new AccessRole(before), new AccessRole(after)];
  const rightsOn = (role: AccessRole, amqp: ConfiguredQueue['amqp']) =>
    (['configure', 'write', 'read'] as const).filter((right) => amqp && role.allowsIn(amqp.vhost, right, amqp.name));
  return renames.flatMap(({ queue: { code, name, amqp }, previous }) => {
    const [had, has] = [rightsOn(old, previous), rightsOn(fresh, amqp)];
    const changes = [
      ['granted', has.filter((right) => !had.includes(right)), amqp],
      ['revoked', had.filter((right) => !has.includes(right)), previous],
    ] as const;
    return changes.flatMap(([kind, rights, place]) => {
      const what = `${kind} AMQP ${listText(rights)} on ${labelOf(name, code)}`;
      return rights.length === 0 ? [] : effectOf(kind, clients, what, { amqp: [place!.vhost] });
    });
  });
}

/** Lists the changes to the CURVE allowlist and to the verification of JWTs. */
function admissionEffects(running: Configuration, next: Configuration): Effect[] {
  const effects: Effect[] = [];
  const [old, fresh] = [running.curve?.allowedKeys, next.curve?.allowedKeys];
  for (const [kind, keys, others] of old && fresh
    ? ([
        ['granted', fresh, old],
        ['revoked', old, fresh],
      ] as const)
    : []) {
    const known = new Set(others);
    const names = keys.filter((key) => !known.has(key)).map((key) => `key ${quoted(key)}`);
    const what = `${kind} new connections by the CURVE allowlist`;
    if (names.length > 0) effects.push(effectOf(kind, { names, before: undefined, after: undefined }, what, undefined));
  }
  const [before, after] = [running.access?.jwt, next.access?.jwt];
  if (before === undefined || after === undefined) return effects;
  const options = Object.keys({ ...before, ...after }) as (keyof typeof before)[];
  const changed = options.filter(
    (name) => name !== 'defaultRole' && name !== 'roles' && !sameValue(before[name], after[name]),
  );
  if (changed.length > 0) {
    const text = `all JWTs: verified again with other ${listText(changed.map((name) => (name === 'provider' ? 'keys' : quoted(name))))}, which disconnects the clients that fail`;
    effects.push({ kind: 'conditions', text, clients: ['all JWTs'] });
  }
  return effects;
}
