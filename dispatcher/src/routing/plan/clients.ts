import type { AccessDefinition } from '../../access/access.js';
import { FULL_ROLE, type RoleDefinition } from '../../access/role.js';
import { unlistedLesserRoles } from '../../access/role-comparison.js';
import { counted } from '../../core/words.js';
import type { Configuration } from '../configuration.js';
import { quoted } from './effect.js';

/** The clients that have the same role before a change, and the same role after it. No role means no access. */
export interface Clients {
  readonly names: string[];
  readonly before: RoleDefinition | undefined;
  readonly after: RoleDefinition | undefined;
}

/** Whether authentication is disabled, so that every client is admitted. */
export const isOpen = ({ tokens, access }: Configuration): boolean => tokens.length === 0 && access === undefined;

/** Whether clients must present a token or an allowed CURVE key. */
export const requiresAuthentication = (configuration: Configuration): boolean =>
  !isOpen(configuration) || configuration.curve?.allowedKeys !== undefined;

/** Returns the names of the roles that a JWT can have. */
export function claimableRoles({ roles, jwt }: AccessDefinition): string[] {
  const names = jwt === undefined ? [] : roles.map(({ name }) => name);
  return names.filter((name) => name === jwt!.defaultRole || jwt!.roles.includes(name));
}

const ANONYMOUS = 'clients without a token';
const CLAIMING = 'JWTs with the role';

const keyOf = (kind: string, name: string, secret = ''): string => `${kind} ${secret} ${name}`;

/** The roles that a configuration gives to each credential. */
class Credentials {
  /** The name and the role of each credential, by a key that includes its secret. */
  readonly entries = new Map<string, { readonly name: string; readonly role: RoleDefinition | undefined }>();
  private readonly roles: ReadonlyMap<string | undefined, RoleDefinition>;
  /** The keys of the JWTs that do not fall back to the default role. */
  private readonly rejected = new Set<string>();

  constructor(private readonly configuration: Configuration) {
    const { access, tokens } = configuration;
    this.roles = new Map(access?.roles.map((role) => [role.name, role]));
    const add = (kind: string, { name, role }: { name: string; role: string }, secret = '') =>
      this.entries.set(keyOf(kind, name, secret), { name: `${kind} ${quoted(name)}`, role: this.roles.get(role) });
    this.entries.set(ANONYMOUS, { name: ANONYMOUS, role: this.roles.get(access?.anonymous) });
    for (const token of tokens) this.entries.set(`shared ${token}`, { name: '', role: FULL_ROLE.definition });
    for (const token of access?.tokens ?? []) add('token', token, token.sha256);
    for (const user of access?.users ?? []) add('user', user, user.passwordHash);
    for (const key of access?.keys ?? []) add('key', key, key.key);
    for (const certificate of access?.certificates ?? []) add('certificate', certificate);
    if (access?.jwt === undefined) return;
    for (const name of claimableRoles(access)) add(CLAIMING, { name, role: name });
    for (const { name } of unlistedLesserRoles(access)) this.rejected.add(keyOf(CLAIMING, name));
    this.entries.set('JWTs', { name: 'JWTs without a known role', role: this.roles.get(access.jwt.defaultRole) });
  }

  roleOf(key: string): RoleDefinition | undefined {
    if (isOpen(this.configuration)) return FULL_ROLE.definition;
    if (this.rejected.has(key)) return undefined;
    const fallback = key.startsWith('JWTs') ? 'JWTs' : key.startsWith('key ') ? ANONYMOUS : '';
    return (this.entries.get(key) ?? this.entries.get(fallback))?.role;
  }
}

/** Returns everyone whom either configuration names, grouped by their roles. The names never contain a secret. */
export function groupClients(running: Configuration, next: Configuration): Clients[] {
  const [old, fresh] = [new Credentials(running), new Credentials(next)];
  const namesIn = ({ entries }: Credentials) => new Set([...entries.values()].map(({ name }) => name));
  const [oldNames, freshNames] = [namesIn(old), namesIn(fresh)];
  const groups = new Map<string, Clients & { shared: number }>();
  for (const [key, { name }] of new Map([...old.entries, ...fresh.entries])) {
    const [before, after] = [old.roleOf(key), fresh.roleOf(key)];
    const id = JSON.stringify([before?.name, after?.name]);
    const group = groups.get(id) ?? { names: [], before, after, shared: 0 };
    groups.set(id, group);
    // A credential whose secret is replaced appears twice.
    const isReplaced = oldNames.has(name) && freshNames.has(name) && old.entries.has(key) !== fresh.entries.has(key);
    if (name === '') group.shared++;
    else group.names.push(isReplaced ? `the ${old.entries.has(key) ? 'previous' : 'new'} secret of ${name}` : name);
  }
  return [...groups.values()].map(({ names, before, after, shared }) => ({
    names: shared === 0 ? names : [...names, `${counted(shared, 'token')} in "tokens"`],
    before,
    after,
  }));
}
