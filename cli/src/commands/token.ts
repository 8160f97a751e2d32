import { createHash, randomBytes } from 'node:crypto';
import type { Command, Input } from '../command.js';
import { Exit } from '../exit.js';
import { stdout } from '../output.js';

const TOKEN_BYTES = 32;

export const token: Command = {
  name: 'token',
  summary: 'generate an access token and its configuration entry',
  operands: 'ROLE',
  count: { min: 1, max: 1 },
  options: { name: { value: 'NAME', help: "display name of the token's user (default: the role)" } },
  details: `Prints the token, which you give to its user, and an entry for "access.tokens", which contains only the token's hash.
See docs/authentication.md for roles.`,
  async run(input: Input): Promise<number> {
    const [role] = input.operands;
    const made = randomBytes(TOKEN_BYTES).toString('base64url');
    const sha256 = createHash('sha256').update(made).digest('hex');
    stdout.line(`token ${made}`);
    stdout.json(JSON.stringify({ name: input.text('name') ?? role, sha256, role }));
    return Exit.OK;
  },
};
