import type { Principal } from '../../access/access.js';
import { type Inputs, invalid } from '../input.js';
import type { Action } from '../operation.js';
import { CREDENTIAL_KINDS } from '../words.js';

type CredentialKind = (typeof CREDENTIAL_KINDS)[number];

/** Clients that have logged in otherwise have no name. */
const KINDS: Partial<Record<Principal['by'], CredentialKind>> = {
  signature: 'jwt',
  hash: 'token',
  password: 'password',
  key: 'key',
  certificate: 'certificate',
};

const credential = {
  description: `Close only connections with this kind of credentials: ${CREDENTIAL_KINDS.join(', ')}.`,
  type: 'string',
  pattern: `^(${CREDENTIAL_KINDS.join('|')})$`,
} as const;

const inputs: Inputs = {
  user: {
    description: 'Name of the user, token, key or certificate.',
    type: 'string',
    maxLength: 256,
    required: true,
  },
  credential,
  kinds: { description: 'Also count the closed connections by kind of credentials.', type: 'boolean' },
};

export const kickUser: Action = {
  right: 'kick',
  at: 'all',
  summary: 'Closes all sessions, HTTP streams and AMQP connections of a user. The credentials remain valid.',
  inputs,
  async run({ authenticator, core }, { user, credential: only, kinds }) {
    // Anonymous clients and other nodes have an empty name.
    if (user === '') invalid('user must not be empty');
    const logins = [...authenticator.principals.values()].filter(
      ({ current }) => current.name === user && (only === undefined || KINDS[current.by] === only),
    );
    const counts: Partial<Record<CredentialKind, number>> = {};
    let kicked = 0;
    core.bulkTasks.each(logins.values(), (login) => {
      if (!login.kick()) return;
      kicked++;
      const kind = KINDS[login.current.by];
      if (kind !== undefined) counts[kind] = (counts[kind] ?? 0) + 1;
    });
    await core.bulkTasks.settled();
    if (Object.keys(counts).length > 1)
      core.log.warn(
        { user, credentials: counts },
        'a kick matched several kinds of credentials with one name: select one with --credential or kickCredential',
      );
    return { kicked, ...(kinds === true && counts) };
  },
};

export const kickCredential: Action = {
  ...kickUser,
  summary: 'Like kickUser, but closes only the connections with one kind of credentials.',
  inputs: { ...inputs, credential: { ...credential, required: true } },
};
