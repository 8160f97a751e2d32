import { createInterface } from 'node:readline';
import { Writable } from 'node:stream';
import type { Command, Input } from '../command.js';
import { Exit, Failure, interruptedBy } from '../exit.js';
import { stdout } from '../output.js';

/** Maximum size of a password on standard input, in bytes. */
const MAX_PASSWORD = 1024;

export const password: Command = {
  name: 'password',
  summary: "hash an AMQP user's password and print the configuration entry",
  operands: 'ROLE',
  count: { min: 1, max: 1 },
  options: { name: { value: 'NAME', help: 'user name (default: the role)' } },
  details: `Prompts for the password, or reads it from standard input, and prints an entry for "access.users" with a salted
scrypt hash. See docs/authentication.md for roles.`,
  async run(input: Input): Promise<number> {
    const [role] = input.operands;
    const text = process.stdin.isTTY ? await prompt() : await piped();
    if (text === '') throw new Failure(Exit.USAGE, 'the password is empty');
    const { hashPassword } = await import('@trunkline/dispatcher/internal');
    stdout.json(JSON.stringify({ name: input.text('name') ?? role, passwordHash: await hashPassword(text), role }));
    return Exit.OK;
  },
};

/** Reads standard input, without the line break that `echo` and editors append. */
async function piped(): Promise<string> {
  let bytes = Buffer.alloc(0);
  for await (const chunk of process.stdin) {
    bytes = Buffer.concat([bytes, chunk as Buffer]);
    if (bytes.length > MAX_PASSWORD) throw new Failure(Exit.USAGE, `the password is longer than ${MAX_PASSWORD} bytes`);
  }
  const text = bytes.toString().replace(/\r?\n$/, '');
  if (text.includes('\n')) throw new Failure(Exit.USAGE, 'standard input has more than one line');
  return text;
}

/** Asks for the password twice, without echoing it. */
async function prompt(): Promise<string> {
  const output = new Writable({ write: (_chunk, _encoding, done) => done() });
  const terminal = createInterface({ input: process.stdin, output, terminal: true, historySize: 0 });
  const lines = terminal[Symbol.asyncIterator]();
  const ask = async (label: string): Promise<string> => {
    process.stderr.write(label);
    const line = await lines.next();
    process.stderr.write('\n');
    if (line.done === true) throw new Failure(interruptedBy('SIGINT'), '');
    return line.value;
  };
  try {
    const first = await ask('Password: ');
    if (first !== (await ask('Repeat the password: '))) throw new Failure(Exit.USAGE, 'the passwords differ');
    return first;
  } finally {
    terminal.close();
  }
}
