import { dictionary, distinct, distinctAndNotEmpty, either, list, section } from '../containers.js';
import type { In, Out, Table } from '../option.js';
import { maxCode, parseCode, parseDuration, patterns } from '../units.js';
import {
  checkRange,
  choice,
  count,
  duration,
  durationOrZero,
  flag,
  integer,
  matching,
  nonEmpty,
  secret,
  size,
  string,
} from '../values.js';

/** Administrative permissions on the dispatcher. */
export const rights = ['view', 'kick', 'reload', 'queues', 'audit', 'metrics', 'backup'] as const;

export const PUBLIC_KEY_ALGORITHMS: readonly string[] = [
  ...['EdDSA', 'Ed25519', 'ES256', 'ES384', 'ES512'],
  ...['RS256', 'RS384', 'RS512', 'PS256', 'PS384', 'PS512'],
];
const JWT_ALGORITHMS = [...PUBLIC_KEY_ALGORITHMS, 'HS256'];

/** Allows any scope or group name, except for characters that could forge or reorder a line in a log or terminal. */
const ROLE_NAME = '^[^\\u0000-\\u001f\\u007f-\\u009f\\u2028-\\u202e\\u2066-\\u2069]{1,256}$';

const short = (title: string, text: string) => nonEmpty(title, text).with({ maxLength: 256 });
const long = (title: string, text: string) => nonEmpty(title, text).with({ maxLength: 4096 });
const name = (text: string) => short('a string of 1 to 256 characters', text).required();
const roleName = (text: string) => short('the name of a role', text);
const all = choice(['all']);

const CODES = '"all", or a list of service codes, ranges and names such as [1001, "2000-2999", "orders"]';
const SERVICE = `a service code from 1 to ${maxCode}, a range such as "2000-2999", or the name of a service`;

/** Converts to a range of codes, or stays a name. */
const service = either(
  SERVICE,
  '',
  integer(1, maxCode, '').convert((code) => ({ from: code, to: code })),
  matching('[^0-9]', SERVICE, '')
    .convert((text) => parseCode(text) ?? text)
    .checking(checkRange),
);
const codes = (text: string) =>
  either(
    CODES,
    `${text}: \`"all"\`, or a list of codes, ranges and [names](authorization.md#service-names).`,
    all,
    list(CODES, '', service),
  );

const names = (text: string) =>
  string('a regular expression', `Regular expression for the ${text}. An empty string allows none.`)
    .with({ maxLength: 1000 })
    .default('');

export const virtualHost = section('', {
  configure: names('exchanges and queues that the role may declare and delete'),
  write: names('names that the role may publish to'),
  read: names('names that the role may consume from and bind from'),
});

const GROUPS = '"all", or a list of group names such as ["workers", "team-*"]';

/** The default limits of JWT and anonymous clients. */
export const endUserLimits = {
  maxSessions: 1000,
  maxSubscriptions: 10_000,
  maxStreams: 5000,
  maxFilters: 1000,
  maxMessage: 1024 * 1024,
};

const forEndUsers = (value: number | string) => ({
  defaultText: `\`${JSON.stringify(value)}\` for [end users](authorization.md#limits-per-user), otherwise none`,
});

export const role = section('Permissions of the clients that have this role. Anything not listed is denied.', {
  subscribe: codes('Live services that the role may subscribe to'),
  provide: codes('Live services that the role may serve as a provider'),
  publish: codes('Queues that the role may publish to, and codes for which it may send application messages'),
  consume: codes('Queues that the role may consume from'),
  invalidate: codes(
    'Live services that the role may [invalidate](command-line.md#invalidating) without the admin permission `reload`',
  ),
  filter: string(
    'a filter expression',
    "A [filter](filters.md) that every message delivered to the role must match, in addition to the subscriber's own filter. It can use `claims`.",
  )
    .default('')
    .convert((filter) => filter.trim()),
  restrict: dictionary(
    '[Expressions over `params` and `claims`](authorization.md#per-user-authorization) that a subscription or a [post](push.md#access) must satisfy, by service code, range, name or `"all"`.',
    string('an expression', 'Expression that must be true.'),
  ).with({
    title:
      'an object with an expression per service code, range or name, such as {"1001": "params.account == claims.sub"}',
  }),
  groups: either(
    GROUPS,
    'The [delivery groups and consumer groups](authorization.md#groups) that the role may join: `"all"`, or a list of names, each of which can end in `*`.',
    all.convert((): readonly string[] => ['*']),
    list(GROUPS, '', string('a group name', '').with({ maxLength: 256 })),
  ).having({ defaultText: 'none for JWT and anonymous clients, otherwise all' }),
  limits: section('[Limits per user](authorization.md#limits-per-user), or per address for clients without a name.', {
    maxSessions: count('Maximum number of sessions, plain HTTP requests and AMQP connections.').having(
      forEndUsers(endUserLimits.maxSessions),
    ),
    maxSubscriptions: count('Maximum number of subscriptions and queue consumers in all sessions.').having(
      forEndUsers(endUserLimits.maxSubscriptions),
    ),
    maxStreams: count('Maximum number of distinct streams in all sessions.').having(
      forEndUsers(endUserLimits.maxStreams),
    ),
    // A smaller message could not carry the largest token.
    maxMessage: size('Maximum size of a message or HTTP request body that the client sends, at least `"32KiB"`.', {
      min: 32 * 1024,
    }).having(forEndUsers(`${endUserLimits.maxMessage / 2 ** 20}MiB`)),
    maxFilters: integer(
      0,
      1_000_000_000,
      'Maximum number of distinct filters in all sessions. `0` forbids filters.',
    ).having(forEndUsers(endUserLimits.maxFilters)),
  }),
  amqp: either(
    '"all", or an object with permissions per virtual host, such as {"/": "all"}',
    'AMQP permissions: `"all"`, or permissions per virtual host, such as `{"/": "all"}` or `{"/": {"configure": "^jobs", "write": ".*", "read": ""}}`. An omitted virtual host is denied.',
    all,
    dictionary(
      '',
      either(
        '"all", or {"configure": PATTERN, "write": PATTERN, "read": PATTERN}',
        'Permissions in one virtual host: "all", or regular expressions that match exchange and queue names.',
        all.convert(() => ({ configure: '.*', write: '.*', read: '.*' })),
        virtualHost,
      ),
    ),
  ),
  admin: list(
    `a list of ${rights.join(', ')}`,
    `[Admin permissions](authorization.md#admin-permissions): \`${rights.join('`, `')}\`.`,
    choice<string>(rights),
  ).with({ ...distinct, default: [] }),
  adminQueues: list(
    'a list of queue codes, ranges and names such as [4001, "4100-4199", "invoices"]',
    'Limits the admin permission `queues` to [these queues](authorization.md#managing-only-some-queues), as a list of codes, ranges and names.',
    service,
  ).having({ defaultText: 'all' }),
});

const entries = <T extends Table>(text: string, fields: T) => list('a list', text, section('', fields)).default([]);

const MAX_LIFETIME = parseDuration('3650d')!;

const LIFETIME = 'a duration above zero such as "2h", or "none"';
const AUDIENCE = 'a string of 1 to 256 characters, or false';

const SECRETS = 'a secret, or a list of 1 to 8 secrets';

const jwt = section(
  'Authentication with JSON Web Tokens. A session ends when its token expires, unless the client renews the token.',
  {
    issuer: short(
      'a string',
      "Required value of the `iss` claim. `jwksUrl` needs it. Without `jwksUrl`, `keysFile` and `secret`, the dispatcher finds the [identity provider's](authentication.md#identity-providers) keys at this URL.",
    ),
    jwksUrl: long('a URL', 'URL of the signing keys (JWKS).'),
    privateNetwork: flag(
      'Whether the identity provider is in a private network, so that its keys may be fetched from another machine without TLS.',
    ).with({ default: false }),
    keysFile: long('a path', 'File with the signing keys (JWKS or PEM), instead of `jwksUrl`.')
      .convert((path, files) => files.text(path))
      .storedAs('keys'),
    secret: either(
      SECRETS,
      'The [shared secret](authentication.md#shared-secrets) for HS256 tokens, of at least 32 bytes, or a list of up to 8 during a rotation.',
      secret('').convert((one): readonly string[] => [one]),
      list(SECRETS, '', secret('')).with({ minItems: 1, maxItems: 8, writeOnly: true }),
    ).with({ writeOnly: true }),
    jwksRefresh: duration('Interval at which the keys are fetched again.').default('1m'),
    jwksCooldown: duration(
      'Minimum interval between the fetches that unknown keys trigger, and the delay before a failed fetch is retried.',
    ).default('5s'),
    audience: either(
      AUDIENCE,
      'Value that the `aud` claim must contain, or `false` if the tokens have no such claim. Required for public keys.',
      short(AUDIENCE, ''),
      flag('')
        .with({ const: false })
        .convert(() => undefined),
    ).having({ defaultText: '`false` with only a `secret`' }),
    role: short(
      'the name of a claim',
      'Name or dotted path of the claim with the client\'s role or roles, such as `"realm_access.roles"`.',
    ).default('role'),
    defaultRole: roleName(
      'Role of clients whose valid token names none of `roles`. If it is not set, they are rejected.',
    ),
    algorithms: list(
      `a list of ${JWT_ALGORITHMS.join(', ')}`,
      `Accepted algorithms, of \`${JWT_ALGORITHMS.join('`, `')}\`.`,
      choice(JWT_ALGORITHMS),
    )
      .with(distinctAndNotEmpty)
      .having({ defaultText: 'all' }),
    clockTolerance: durationOrZero('Allowed clock skew for the `exp` and `nbf` claims.').default('5s'),
    user: short(
      'the name of a claim',
      'Name or dotted path of the claim that [names the user](authentication.md#naming-the-user), as a string or an integer.',
    ).having({ defaultText: '`sub`, if it is a string' }),
    roles: list(
      'a list of role names',
      'The [roles that a token can claim](authentication.md#limiting-roles-and-lifetime). Others are never granted. `defaultRole` need not be listed.',
      roleName('A role that a token can claim.'),
    )
      .with(distinct)
      .default([]),
    maxLifetime: matching(
      `^none$|${patterns.duration}`,
      LIFETIME,
      'Longest accepted time until `exp`, counted from `iat` and from now. Only `"none"` accepts tokens without `exp`.',
    )
      .default('400d')
      .convert((given) => parseDuration(given))
      .checking((given, at, report) => {
        if ((parseDuration(given) ?? 0) > MAX_LIFETIME)
          report(at, `${given} is too long; write at most "3650d", or "none"`);
      }),
  },
);

export const accessSection = section('[Roles, credentials and the audit log](configuration.md#access).', {
  roles: dictionary('Role definitions, by name.', role, {
    title: 'a name of 1 to 256 characters, without control characters',
    pattern: ROLE_NAME,
  }).required(),
  tokens: entries(
    'Named tokens, each as `{"name": NAME, "sha256": HASH, "role": ROLE}`. `npx trunkline token ROLE` generates a token and its entry.',
    {
      name: name('Display name of the token, used in the audit log and admin views.'),
      sha256: matching('^[0-9A-Fa-f]{64}$', '64 hexadecimal digits', 'SHA-256 hash of the token.')
        .required()
        .convert((hash) => hash.toLowerCase()),
      role: roleName('Role granted to clients that present this token.').required(),
    },
  ),
  keys: entries(
    'CURVE client keys, each as `{"name": NAME, "key": PUBLIC_KEY, "role": ROLE}`. A token presented by the client takes precedence over its key.',
    {
      name: name('Display name of the client, used in the audit log and admin views.'),
      key: short(
        'a public key of 40 characters (Z85)',
        'Public key of the client, from `trunkline keygen`.',
      ).required(),
      role: roleName('Role granted to the client with this key.').required(),
    },
  ),
  certificates: entries("AMQP client certificates, each with a `name` (the certificate's common name) and a `role`.", {
    name: name('Common name (CN) of the client certificate.'),
    role: roleName('Role granted to the client with this certificate.').required(),
  }),
  users: entries(
    '[Users with passwords](authentication.md#users-and-passwords), each as `{"name": NAME, "passwordHash": HASH, "role": ROLE}`, optionally with `"localOnly": true`. `npx trunkline password ROLE` prints an entry.',
    {
      name: name('User name for AMQP and the management API.'),
      passwordHash: short(
        'a password hash',
        'An scrypt hash from `trunkline password`, or a "password_hash" from the definitions of RabbitMQ.',
      ).required(),
      role: roleName('Role granted to the user.').required(),
      localOnly: flag(
        'Whether the user may log in only over AMQP from a loopback address, and not to the management API.',
      ).with({
        default: false,
      }),
    },
  ),
  jwt,
  anonymous: roleName(
    'Role of clients that present neither a token nor a key listed in `keys`. If it is not set, they are rejected.',
  ),
  audit: section('Audit log of denied access and operator actions.', {
    file: long('a path', 'File to which the dispatcher appends audit log entries as JSON lines.').convert(
      (path, files) => files.resolve(path),
    ),
  }),
}).restart('never');

export const rateSection = section(
  '[Rate limits](configuration.md#rate-limits) per client address and per authenticated name.',
  {
    sessionsPerSecond: count(
      'New sessions per second. Above the limit, a session is rejected with `LIMIT_EXCEEDED`, and the client retries with backoff.',
    ).default(1000),
    requestsPerSecond: count(
      'Requests per second. Above the limit, a request is rejected with `LIMIT_EXCEEDED`, or with status 429 on the HTTP port.',
    ).default(200_000),
  },
)
  .orDefaults()
  .restart('never');

/** Rate limits, applied per client address and per client name. */
export type RateLimits = Out<typeof rateSection>;

/**
 * Default rate limits. Bursts of ten times these rates are allowed, so that all clients can reconnect after a restart.
 */
export const rateDefaults: RateLimits = rateSection.read(undefined);

export type AccessInput = In<typeof accessSection>;
export type RoleInput = In<typeof role>;

export type AccessValues = Out<typeof accessSection>;
