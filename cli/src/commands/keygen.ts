import { unlinkSync } from 'node:fs';
import { curveKeyPair } from '@trunkline/proto/zmq';
import type { Command, Input } from '../command.js';
import { Exit, Failure } from '../exit.js';
import { writeNewFile } from '../new-file.js';
import { stdout } from '../output.js';

const SECRET_MODE = 0o600;

export const keygen: Command = {
  name: 'keygen',
  summary: 'generate a key pair for CURVE encryption',
  count: { min: 0, max: 0 },
  options: {
    out: { value: 'NAME', help: 'write the keys to NAME.public and NAME.secret (readable only by its owner)' },
  },
  details: `Prints "public KEY" and "secret KEY", or only the public key with --out. Existing files are not overwritten.
See docs/security.md for where to configure each key.`,
  async run(input: Input): Promise<number> {
    const { publicKey, secretKey } = curveKeyPair();
    const name = input.text('out');
    if (name === undefined) {
      stdout.line(`public ${publicKey}`);
      stdout.line(`secret ${secretKey}`);
      return Exit.OK;
    }
    write(`${name}.secret`, secretKey, SECRET_MODE);
    try {
      write(`${name}.public`, publicKey);
    } catch (error) {
      unlinkSync(`${name}.secret`);
      throw error;
    }
    stdout.line(publicKey);
    return Exit.OK;
  },
};

/**
 * Writes a key to a new file. An existing file is never overwritten, because its key may be in use.
 * @throws Failure FAILED if the file cannot be written or already exists.
 */
function write(file: string, key: string, mode?: number): void {
  if (writeNewFile(file, `${key}\n`, mode)) return;
  throw new Failure(Exit.FAILED, `${file} already exists, and keys are never overwritten; choose another name`);
}
