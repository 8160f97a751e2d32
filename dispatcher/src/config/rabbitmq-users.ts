import { quoted } from '../access/authentication-error.js';
import { hashPassword, parsePasswordHash } from '../access/credentials/password-hash.js';
import type { Right } from '../access/role.js';
import { Pattern } from '../filters/pattern.js';
import type { Dictionary } from '../options/json.js';
import { type AccessInput, type RoleInput, rights } from '../options/tables/access.js';

/**
 * The admin permissions for RabbitMQ's user tags. The tags `management` and `policymaker` are limited to the user's own
 * objects in RabbitMQ, so any admin permission would grant more than they did.
 */
const TAG_RIGHTS = new Map<string, readonly Right[]>([
  ['administrator', rights],
  ['monitoring', ['view', 'metrics']],
]);
const TAG_NOTES = new Map([
  ['management', 'add "view" to the "admin" list of the role if the user needs the management API'],
  ['policymaker', 'add "view" and "queues" to the "admin" list of the role if the user manages policies'],
  ['impersonator', 'the user may publish only with its own name as "user_id"'],
]);
const MAX_NAME = 256;
const MAX_PATTERN = 1000;
/** Leaves room for a numeric suffix within the 64 characters of a role name. */
const MAX_ROLE_STEM = 56;

/**
 * Converts the users and permissions in RabbitMQ's definitions to an `access` section with one role per user.
 * `notes` describes everything that could not be converted exactly.
 */
export async function accessFromDefinitions(definitions: unknown): Promise<{ access: AccessInput; notes: string[] }> {
  const roles = new Map<string, RoleInput>();
  const users = new Map<string, NonNullable<AccessInput['users']>[number]>();
  const notes: string[] = [];
  const permissions = byUser(entriesOf(definitions, 'permissions'));
  const topicPermissions = byUser(entriesOf(definitions, 'topic_permissions'));
  for (const user of entriesOf(definitions, 'users')) {
    const { name } = user;
    const note = (text: string) => void notes.push(`user ${quoted(name)}: ${text}`);
    if (typeof name !== 'string' || name === '' || name.length > MAX_NAME || users.has(name)) {
      note(`left out, because a name must be unique and have 1 to ${MAX_NAME} characters`);
      continue;
    }
    const role = roleName(name, roles);
    const admin = adminRights(user.tags, note);
    roles.set(role, { amqp: virtualHosts(permissions.get(name) ?? [], note), ...(admin.length > 0 && { admin }) });
    if (topicPermissions.has(name)) note('topic permissions are not supported, so every routing key is allowed');
    const passwordHash = await passwordHashOf(user);
    if (passwordHash === undefined) {
      note(`no usable password; give the role "${role}" to a certificate, or run "trunkline password ${role}"`);
      continue;
    }
    const localOnly = name === 'guest';
    if (localOnly)
      note('may log in only over AMQP from this machine; to change that, remove "localOnly" and set a secret password');
    users.set(name, { name: literal(name), passwordHash, role, ...(localOnly && { localOnly }) });
  }
  return { access: { roles: Object.fromEntries(roles), users: [...users.values()] }, notes };
}

function entriesOf(definitions: unknown, kind: string): Dictionary[] {
  const list = (definitions as Dictionary | null)?.[kind];
  return Array.isArray(list) ? list.filter((entry) => typeof entry === 'object' && entry !== null) : [];
}

function byUser(entries: readonly Dictionary[]): Map<unknown, Dictionary[]> {
  const groups = new Map<unknown, Dictionary[]>();
  for (const entry of entries) if (groups.get(entry.user)?.push(entry) === undefined) groups.set(entry.user, [entry]);
  return groups;
}

/** Hand-written definitions may have a plain `password` instead of a hash. */
async function passwordHashOf({ password_hash: hash, password }: Dictionary): Promise<string | undefined> {
  if (typeof hash === 'string' && parsePasswordHash(hash.trim()) !== undefined) return hash.trim();
  return typeof password === 'string' && password !== '' ? hashPassword(password) : undefined;
}

function roleName(user: string, taken: ReadonlyMap<string, unknown>): string {
  const stem = `${/^[A-Za-z]/.test(user) ? '' : 'user-'}${user.replace(/[^\w.-]/g, '-')}`.slice(0, MAX_ROLE_STEM);
  let name = stem;
  for (let number = 2; taken.has(name); number++) name = `${stem}-${number}`;
  return name;
}

/** RabbitMQ writes tags as a list, or before version 3.9 as a comma-separated string. */
function adminRights(given: unknown, note: (text: string) => void): Right[] {
  const tags = String(given ?? '')
    .split(',')
    .map((tag) => tag.trim());
  const granted = rights.filter((right) => tags.some((tag) => TAG_RIGHTS.get(tag)?.includes(right)));
  for (const tag of tags) {
    const advice = TAG_NOTES.get(tag);
    const isCovered = tag !== 'impersonator' && granted.includes(tag === 'management' ? 'view' : 'queues');
    if (advice !== undefined && !isCovered) note(`the tag "${tag}" has no equivalent; ${advice}`);
  }
  return granted;
}

function virtualHosts(
  permissions: readonly Dictionary[],
  note: (text: string) => void,
): NonNullable<RoleInput['amqp']> {
  return Object.fromEntries(
    permissions.map(({ vhost = '/', ...given }) => {
      const pattern = (right: string): string => {
        const text = String(given[right] ?? '');
        try {
          if (text.length > MAX_PATTERN) throw new Error(`the pattern has more than ${MAX_PATTERN} characters`);
          new Pattern(text);
          return literal(text);
        } catch (error) {
          note(
            `"${right}" in ${quoted(vhost)} allows nothing until you rewrite ${quoted(text)}: ${(error as Error).message}`,
          );
          return '';
        }
      };
      return [String(vhost), { configure: pattern('configure'), write: pattern('write'), read: pattern('read') }];
    }),
  );
}

/** Escapes text that the configuration would read as a placeholder. */
function literal(text: string): string {
  return text.replaceAll('${', () => '$${');
}
