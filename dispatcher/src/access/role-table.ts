import { AccessRole, type RoleDefinition } from './role.js';

/** Maximum number of cached combinations of roles. */
const MAX_UNIONS = 1000;

/** The roles of one configuration, by name. */
export class RoleTable {
  private readonly roles: ReadonlyMap<string, AccessRole>;
  /** Clients with the same combination of roles share one object, and with it the compiled AMQP patterns. */
  private readonly unions = new Map<string, AccessRole>();

  constructor(definitions: readonly RoleDefinition[]) {
    this.roles = new Map(definitions.map((role) => [role.name, new AccessRole(role)]));
  }

  /**
   * Returns the union of the named roles, or undefined if none of them exists. Unknown names are ignored, because an
   * identity provider also lists the roles of other applications.
   * @param readClaims Returns the client's claims. An anonymous client has none.
   */
  find(names: readonly string[], readClaims: () => unknown = () => ({})): AccessRole | undefined {
    return this.union(names)?.withClaims(readClaims);
  }

  private union(names: readonly string[]): AccessRole | undefined {
    const known = [...new Set(names)].filter((name) => this.roles.has(name)).sort();
    const parts = known.map((name) => this.roles.get(name)!);
    if (parts.length <= 1) return parts[0];
    const key = JSON.stringify(known);
    let union = this.unions.get(key);
    if (union === undefined) {
      if (this.unions.size >= MAX_UNIONS) this.unions.clear();
      union = AccessRole.unite(parts);
      this.unions.set(key, union);
    }
    return union;
  }
}
