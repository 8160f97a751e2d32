import { randomBytes } from 'node:crypto';
import { linkSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { homedir } from 'node:os';
import { dirname, isAbsolute, join } from 'node:path';
import type { Log } from '@trunkline/proto/internal';
import type { Configuration } from '../routing/configuration.js';
import { isOpen } from '../routing/plan/clients.js';
import { makeDirectory } from '../stores/sqlite/directory.js';

const FILE_NAME = 'admin-token';
const TOKEN = /^[0-9a-f]{48}$/;

export interface AdminToken {
  readonly token: string;
  /** Where the token is stored. Undefined if it lasts only for this run. */
  readonly file: string | undefined;
}

/**
 * Returns the token that grants admin rights over HTTP and WebSocket, creating it at the first start. Returns undefined
 * if the configuration has credentials of its own, or no such listener.
 */
export function loadAdminToken(configuration: Configuration, log: Log): AdminToken | undefined {
  const { http, listen, dataDirectory } = configuration;
  const hasWebListener = http !== undefined || listen.some(({ address }) => address.startsWith('ws'));
  if (!isOpen(configuration) || !hasWebListener) return undefined;
  const fresh = randomBytes(24).toString('hex');
  try {
    const file = join(dataDirectory ?? stateDirectory(), FILE_NAME);
    return { token: read(file) ?? store(file, fresh), file };
  } catch (error) {
    log.warn(
      { error: (error as Error).message },
      'cannot store the admin token, so it changes at every start: set a writable "dataDirectory", or "tokens"',
    );
    return { token: fresh, file: undefined };
  }
}

/** Follows the XDG Base Directory Specification. A file beside the configuration could end up in version control. */
function stateDirectory(): string {
  const { XDG_STATE_HOME: home = '' } = process.env;
  return join(isAbsolute(home) ? home : join(homedir(), '.local', 'state'), 'trunkline');
}

/** Returns undefined if the file does not exist. */
function read(file: string): string | undefined {
  try {
    const token = readFileSync(file, 'utf8').trim();
    if (TOKEN.test(token)) return token;
    throw new Error(`${file} does not contain a generated token: delete the file`);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return undefined;
    throw error;
  }
}

/** Returns the stored token, which is another one if a dispatcher that starts at the same time was faster. */
function store(file: string, token: string): string {
  makeDirectory(dirname(file));
  const scratch = `${file}.${randomBytes(6).toString('hex')}`;
  try {
    writeFileSync(scratch, `${token}\n`, { mode: 0o600, flag: 'wx', flush: true });
    // Unlike a rename, a link does not replace an existing file.
    linkSync(scratch, file);
    return token;
  } catch (error) {
    const stored = read(file);
    if (stored === undefined) throw error;
    return stored;
  } finally {
    rmSync(scratch, { force: true });
  }
}
