import type { Configuration } from '../../table/configuration.js';

/** What stands in place of a secret. */
const HIDDEN = '(hidden)';

/** The configuration in force, with defaults, and without anything that lets somebody in. */
export function configurationOf({ access, curve, http, modules, ...rest }: Configuration): object {
  const withoutOptions = (list: Configuration['modules']['sendHandlers']) =>
    list.map(({ name, path }) => ({ name, path }));
  return {
    listen: rest.listen.map(({ address, origins, tls }) => ({
      address,
      ...(origins === undefined ? {} : { origins }),
      ...(tls === undefined ? {} : { tls: HIDDEN }),
    })),
    http: http ?? null,
    services: rest.services,
    queues: rest.queues,
    dataDirectory: rest.dataDirectory ?? null,
    session: rest.session,
    tokens: rest.tokens.map(() => HIDDEN),
    token: rest.token === '' ? '' : HIDDEN,
    access:
      access === undefined
        ? null
        : {
            roles: access.roles,
            tokens: access.tokens.map(({ name, role }) => ({ name, role })),
            jwt: access.jwt === undefined ? null : { ...access.jwt, keys: HIDDEN },
            anonymous: access.anonymous ?? null,
          },
    auditFile: rest.auditFile ?? null,
    curve:
      curve === undefined
        ? null
        : { publicKey: curve.publicKey, secretKey: HIDDEN, allowedKeys: curve.allowedKeys ?? null },
    serverKeys: rest.serverKeys,
    // options of a module may be anything, also what it logs in with
    modules: Object.fromEntries(Object.entries(modules).map(([kind, list]) => [kind, withoutOptions(list)])),
    drain: rest.drain,
    log: rest.log,
  };
}
