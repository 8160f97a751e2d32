import { CREDENTIAL_KINDS, counted } from '@trunkline/dispatcher/internal/words';
import type { Client } from '@trunkline/subscriber/core';
import { type Command, type Input, integerOf } from '../command.js';
import { Exit, Failure } from '../exit.js';
import { toJson } from '../json.js';
import { stdout } from '../output.js';
import { adminOptions, adminRequest, withClient } from './admin.js';

type UserKick = { kicked: number; missing?: string[] } & Partial<Record<(typeof CREDENTIAL_KINDS)[number], number>>;

export const kick: Command = {
  name: 'kick',
  summary: 'close a session permanently, or all sessions of a user',
  operands: 'SESSION',
  count: { min: 1, max: 1 },
  options: {
    user: { help: 'take SESSION as the name of a user, and close their sessions on every node' },
    credential: { value: 'KIND', help: 'with --user, match only this kind of credentials', choices: CREDENTIAL_KINDS },
    ...adminOptions,
    json: { help: 'print {"kicked": true} or {"kicked": false}, or with --user the number of sessions' },
  },
  details: `SESSION is an ID from \`trunkline sessions\`, or a name, as in \`trunkline kick --user ada\`.
Exit codes: 1 session not found or a cluster node did not confirm, 4 timeout.`,
  async run(input) {
    const isUser = input.flag('user');
    if (!isUser && input.text('credential') !== undefined) throw new Failure(Exit.USAGE, '--credential needs --user');
    return withClient(input, 'kick', (client) => (isUser ? kickUser : kickSession)(client, input));
  },
};

async function kickSession(client: Client, input: Input): Promise<number> {
  const session = integerOf('the session ID', input.operands[0]!, 1, Number.MAX_SAFE_INTEGER);
  const { kicked } = await adminRequest(client, input, { do: 'kick', session });
  if (input.flag('json')) stdout.json(JSON.stringify({ kicked }));
  else if (kicked !== true) throw new Failure(Exit.FAILED, `session ${session} does not exist`);
  return kicked === true ? Exit.OK : Exit.FAILED;
}

async function kickUser(client: Client, input: Input): Promise<number> {
  const credential = input.text('credential');
  const action = credential === undefined ? { do: 'kickUser' } : { do: 'kickCredential', credential };
  const result = (await adminRequest(client, input, { ...action, user: input.operands[0], kinds: true })) as UserKick;
  const { kicked, missing = [] } = result;
  if (input.flag('json')) stdout.json(toJson(result));
  else if (kicked > 0) stdout.line(`closed ${counted(kicked, 'session')}${kindsText(result)}`);
  else {
    const selected = credential === undefined ? '' : ` with the credentials "${credential}"`;
    const hint = (credential ?? 'jwt') === 'jwt' ? '; a JWT is named by "sub" or "access.jwt.user"' : '';
    throw new Failure(Exit.FAILED, `found no session of this user${selected}${hint}`);
  }
  return kicked > 0 && missing.length === 0 ? Exit.OK : Exit.FAILED;
}

/** Names the kinds of credentials, unless all were JWTs. */
function kindsText(result: UserKick): string {
  const kinds = CREDENTIAL_KINDS.filter((kind) => result[kind] !== undefined);
  if (result.jwt === result.kicked) return '';
  return ` (${kinds.map((kind) => `${kind}: ${result[kind]}`).join(', ')})`;
}
