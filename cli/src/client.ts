import type { TrunklineError } from '@trunkline/proto';
import { type ConnectOptions, collectGarbageEarly, openConnection } from '@trunkline/proto/internal/connect';
import { Client } from '@trunkline/subscriber/core';
import type { Input, Options } from './command.js';
import { curveOf } from './curve.js';
import { Exit, Failure } from './exit.js';
import { printError } from './output.js';

export const DEFAULT_ADDRESS = 'tcp://127.0.0.1:7400';

/** Options shared by all commands that connect to a dispatcher. */
export const connectionOptions = {
  dispatcher: {
    value: 'ADDRESS',
    help: `comma-separated addresses (default: $TRUNKLINE_DISPATCHER or ${DEFAULT_ADDRESS})`,
  },
  token: { value: 'TOKEN', help: 'access token; prefer $TRUNKLINE_TOKEN, which is not visible in the process list' },
  'curve-server-key': {
    value: 'KEY',
    help: "the dispatcher's public key; enables encryption (default: $TRUNKLINE_CURVE_SERVER_KEY)",
  },
  'curve-secret-key-file': {
    value: 'FILE',
    help: 'your secret key file (default: $TRUNKLINE_CURVE_SECRET_KEY_FILE or a temporary key)',
  },
  'curve-public-key': {
    value: 'KEY',
    help: 'your public key, checked against the secret key (default: $TRUNKLINE_CURVE_PUBLIC_KEY)',
  },
} as const satisfies Options;

export function addressesOf(input: Input): string[] {
  const text =
    input.text('connect') ?? input.text('dispatcher') ?? (process.env.TRUNKLINE_DISPATCHER || DEFAULT_ADDRESS);
  return text.split(',').map((address) => address.trim());
}

export function connectOptions(input: Input, command: string): ConnectOptions {
  const curve = curveOf(input);
  return { ...processOptions(input, command), ...(curve === undefined ? {} : { curve }) };
}

/** Returns the session name and token, which apply to both connecting and listening processes. */
export function processOptions(input: Input, command: string): { readonly name: string; readonly token?: string } {
  // The CLI owns its process, so it may tune garbage collection to keep up with fast streams.
  collectGarbageEarly();
  const token = input.text('token') ?? process.env.TRUNKLINE_TOKEN;
  return { name: `trunkline-${command}-${process.pid}`, ...(token === undefined ? {} : { token }) };
}

/** Creates a client that connects in the background and reconnects automatically. */
export function openClient(input: Input, command: string): Client {
  const client = new Client(openConnection(addressesOf(input), connectOptions(input, command)));
  client.on('error', (error: TrunklineError) => printError(`${error.code}: ${error.message}`));
  client.on('waiting', ({ code, message }) => {
    // Do not print that the dispatcher is unreachable, because each command prints its own message for that case.
    if (code !== 'DISCONNECTED') printError(message);
  });
  return client;
}

/** Whether an error of a client means that every address has refused the handshake or has too old a dispatcher. */
export const isRefusal = (code: string): boolean => code === 'HANDSHAKE_REFUSED' || code === 'VERSION_UNSUPPORTED';

/**
 * Returns a promise that rejects after such a refusal. The rejection has an empty message, because
 * the client's `error` listener has already printed the reason.
 */
export function refusalOf(client: Client): Promise<never> {
  return new Promise((_, reject) => {
    client.on('error', ({ code }) => {
      if (isRefusal(code)) reject(new Failure(Exit.FAILED, ''));
    });
  });
}
