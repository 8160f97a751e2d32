import type { Configuration } from '../../table/configuration.js';

/** Placeholder for redacted secrets. */
const HIDDEN = '(hidden)';

/** Returns the active configuration, with defaults applied and secrets redacted. */
export function configurationOf({ access, curve, http, modules, ...rest }: Configuration): object {
  const withoutOptions = (list: Configuration['modules']['sendHandlers']) =>
    list.map(({ name, path }) => ({ name, path }));
  return {
    listen: rest.listen.map(({ address, origins, tls }) => ({
      address,
      ...(origins === undefined ? {} : { origins }),
      ...(tls === undefined ? {} : { tls: HIDDEN }),
    })),
    http: http === undefined ? null : { ...http, ...(http.tls && { tls: HIDDEN }) },
    trustedProxies: rest.trustedProxies ?? [],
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
    // Module options are omitted because they may contain credentials.
    modules: Object.fromEntries(Object.entries(modules).map(([kind, list]) => [kind, withoutOptions(list)])),
    drain: rest.drain,
    log: rest.log,
  };
}
