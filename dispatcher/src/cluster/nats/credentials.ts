import { readKeyFile } from '../../config/key-files.js';

/** Reads a credentials file for the NATS client, whose parser requires every line, including the last, to end with LF. */
export function readCredentials(file: string): Uint8Array {
  try {
    return Buffer.from(`${readKeyFile(file).replace(/\r\n?/g, '\n')}\n`);
  } catch (cause) {
    throw new Error(`${file}: ${(cause as Error).message}`, { cause });
  }
}
