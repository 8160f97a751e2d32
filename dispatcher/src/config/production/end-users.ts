// The findings about the roles of end users, which are those that are open to JWTs or anonymous clients.
import type { AccessDefinition } from '../../access/access.js';
import { allCodes, joinedCodes, type RoleDefinition } from '../../access/role.js';
import { listText } from '../../core/words.js';
import { ClaimsTemplate } from '../../filters/index.js';
import { ForwardingTable } from '../../routing/forwarding-table.js';
import { claimableRoles } from '../../routing/plan/clients.js';
import { quoted } from '../../routing/plan/effect.js';
import { common, without } from '../../routing/plan/permission-changes.js';
import { declaresRuns, needsUser, type ServiceDefinition } from '../../routing/service.js';
import type { Entries, Entry, Finding, ValidFile } from './finding.js';

const CLAIMS = `compare its params with "claims" in the role's "restrict"`;

/** A condition on claims alone, such as a verified address, decides nothing about a service unless it is written for it. */
function separates(expression: string, isForAllServices = true): boolean {
  const template = new ClaimsTemplate(expression);
  return template.usesClaims && (!isForAllServices || template.usesOtherVariables);
}

const pathOf = ({ name }: RoleDefinition) => ['access', 'roles', name];

/** In a file with an authorizer, no service is public by omission, whether or not a contract defines it. */
export const hasAuthorizer = ({ configuration }: ValidFile): boolean =>
  configuration.services.some(({ isAuthorizer }) => isAuthorizer);

export function* endUserFindings(file: ValidFile, entries: Entries): Generator<Finding> {
  const { access, services, queues } = file.configuration;
  if (access === undefined) return;
  const names = new Set([...claimableRoles(access), access.anonymous]);
  const roles = access.roles.filter(({ name }) => names.has(name));
  const pieces = new ForwardingTable(services).pieces();
  const isFatal = hasAuthorizer(file);
  for (const role of roles) {
    yield* roleFindings(role, access);
    yield* sharedStateFindings(role);
    const restricted = joinedCodes(
      (role.restrictions ?? []).filter(({ expression, ...range }) =>
        separates(expression, without(allCodes(), [range]).length === 0),
      ),
    );
    const open = new Set<ServiceDefinition>();
    for (const { service, ...range } of pieces) {
      const codes = common([range], role.codes.subscribe);
      if (!isSeparated(service, role) && without(codes, restricted).length > 0) open.add(service);
    }
    for (const service of open) {
      const isPublic = service.from === service.to ? file.isPublic.get(service.from) : undefined;
      if (isPublic) continue;
      const entry = entries.ofService(service);
      if (isPublic === undefined)
        yield {
          ...anyUser(role, entry, 'request', `set "perUser" or "authorize" on the service, or ${CLAIMS}`),
          isFatal,
        };
      else
        yield {
          ...anyUser(role, entry, 'request', `define it with perUser, authorize or public: true, or ${CLAIMS}`),
          isFatal: true,
        };
    }
    for (const { code } of separates(role.filter) ? [] : queues) {
      if (common([{ from: code, to: code }], role.codes.consume).length === 0) continue;
      yield anyUser(role, entries.ofQueue(code), 'consume', `use "claims" in the role's "filter"`);
    }
  }
}

/** A filter hides the responses of other users, but a call for another user would still run. */
function isSeparated(service: ServiceDefinition, { filter }: RoleDefinition): boolean {
  return needsUser(service) || (!declaresRuns(service) && separates(filter));
}

function anyUser(role: RoleDefinition, service: Entry, verb: string, remedy: string): Finding {
  const message = `the role ${quoted(role.name)} can ${verb} ${quoted(service.name)} for any user: ${remedy}`;
  return { name: 'any-user', at: service.at, role: role.name, service, message };
}

function* roleFindings(definition: RoleDefinition, { jwt, anonymous }: AccessDefinition): Generator<Finding> {
  const { name: role, codes, admin, adminQueues, amqp = [] } = definition;
  const at = pathOf(definition);
  const who = role === anonymous ? 'anonymous clients' : 'JWTs';
  const privileges = [
    ...(admin.length > 0 || adminQueues !== undefined ? ['admin'] : []),
    ...(codes.provide.length > 0 ? ['provide'] : []),
    ...(amqp.length > 0 ? ['amqp'] : []),
  ];
  if (privileges.length > 0) {
    const option = role === anonymous ? 'anonymous' : role === jwt?.defaultRole ? 'jwt.defaultRole' : 'jwt.roles';
    const message = `${who} get ${listText(privileges.map(quoted))} from this role: move that to a role that "access.${option}" does not name`;
    yield { name: 'privileged-role', at, role, message };
  }
}

/** Finds the permissions with which one end user changes what the others get. */
function* sharedStateFindings(definition: RoleDefinition): Generator<Finding> {
  const { name: role, codes, invalidate = [] } = definition;
  const at = pathOf(definition);
  const writes = [...(codes.publish.length > 0 ? ['publish'] : []), ...(invalidate.length > 0 ? ['invalidate'] : [])];
  if (writes.length > 0) {
    const message = `end users can use ${listText(writes.map(quoted))} with any key or params: move that to the role of a backend`;
    yield { name: 'writing-role', at, role, message };
  }
}
