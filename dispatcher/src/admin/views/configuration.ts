import type { JwtDefinition } from '../../access/access.js';
import type { Configuration } from '../../routing/configuration.js';

/** Placeholder for redacted secrets. */
const HIDDEN = '(hidden)';

/** Returns the active configuration with defaults applied, and in `written` the file. Secrets are redacted in both. */
export function configurationOf(configuration: Configuration, written?: unknown): object {
  const { placeholders = new Map<string, string>() } = configuration;
  const sections = withPlaceholders(sectionsOf(configuration), placeholders) as object;
  return { ...sections, written: withPlaceholders(written, placeholders) };
}

/** Returns a copy in which values from the environment or from files are replaced by their placeholders. */
function withPlaceholders(value: unknown, placeholders: ReadonlyMap<string, string>): unknown {
  if (typeof value === 'string') {
    let text = value;
    for (const [secret, placeholder] of placeholders) text = text.split(secret).join(placeholder);
    return text;
  }
  if (Array.isArray(value)) return value.map((item) => withPlaceholders(item, placeholders));
  if (typeof value !== 'object' || value === null) return value;
  return Object.fromEntries(Object.entries(value).map(([key, item]) => [key, withPlaceholders(item, placeholders)]));
}

/** Returns the limits of each source. URLs, headers and messages are omitted because they may contain credentials. */
function sourcesOf({ sources }: NonNullable<Configuration['sources']>): object {
  const isShown = ([key, value]: [string, unknown]) => typeof value === 'number' || key === 'kind' || key === 'budget';
  return Object.fromEntries(
    Object.entries(sources).map(([name, source]) => [name, Object.fromEntries(Object.entries(source).filter(isShown))]),
  );
}

function jwtOf({ secret, provider, ...jwt }: JwtDefinition): object {
  return {
    ...jwt,
    keys: HIDDEN,
    ...(secret && { secret: HIDDEN }),
    // The query can contain an API key.
    ...(provider && { provider: { ...provider, url: provider.url.replace(/\?.*/s, `?${HIDDEN}`) } }),
  };
}

function sectionsOf({ access, amqp, curve, http, modules, ...rest }: Configuration): object {
  const withoutOptions = (list: Configuration['modules']['sendHandlers']) =>
    list.map(({ name, path }) => ({ name, path }));
  return {
    listen: rest.listen.map(({ address, origins, tls }) => ({
      address,
      ...(origins === undefined ? {} : { origins }),
      ...(tls === undefined ? {} : { tls: HIDDEN }),
    })),
    http: http === undefined ? null : { ...http, ...(http.tls && { tls: HIDDEN }) },
    amqp: amqp === undefined ? null : { ...amqp, definitions: undefined, ...(amqp.tls && { tls: HIDDEN }) },
    limits: rest.limits,
    memoryLimit: rest.memoryLimit ?? null,
    trustedProxies: rest.trustedProxies,
    services: rest.services,
    queues: rest.queues,
    ...(rest.sources && { sources: sourcesOf(rest.sources) }),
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
            users: (access.users ?? []).map(({ passwordHash: _, ...user }) => user),
            jwt: access.jwt === undefined ? null : jwtOf(access.jwt),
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
    ...(rest.shutdownDelay && { shutdownDelay: rest.shutdownDelay }),
    log: rest.log,
  };
}
