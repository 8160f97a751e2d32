import { randomUUID } from 'node:crypto';
import { isOutcomeUnknown, TrunklineError } from '@trunkline/proto';
import { command } from '@trunkline/subscriber/core';
import { formatOf, formatOptions } from '../answer-format.js';
import { ByteBuffer } from '../byte-buffer.js';
import { connectionOptions, openClient, refusalOf } from '../client.js';
import type { Command, Input } from '../command.js';
import { Exit, Failure, interruptedBy } from '../exit.js';
import { printError, stdout } from '../output.js';
import { onSignal } from '../signals.js';
import { QUIET_MS } from '../watch.js';

export const sendCommand: Command = {
  name: 'command',
  summary: 'send one command, which starts at most once, and print the answer',
  operands: 'CODE',
  count: { min: 1, max: 1 },
  options: {
    params: { value: 'JSON', help: 'params of the command' },
    execution: { value: 'KEY', help: 'key of the command; reuse it for a retry (default: a random UUID)' },
    timeout: { value: 'DURATION', help: 'timeout for connecting and receiving the answer (default: 30s)' },
    ...formatOptions,
    ...connectionOptions,
  },
  details: `The service needs "serves": "commands". The answer is the last response of its handler.

Exit codes: 3 refused or failed, 4 not started and safe to retry, 5 outcome unknown,
130 (SIGINT) or 143 (SIGTERM) interrupted before the command was sent.`,
  async run(input: Input): Promise<number> {
    const code = input.code();
    const execution = input.text('execution') ?? randomUUID();
    const options = { params: input.params(), execution, timeoutMs: input.duration('timeout') };
    const format = formatOf(input);
    const client = openClient(input, 'command');
    // Giving up goes through the SDK, which knows whether the command has been sent.
    const giveUp = new AbortController();
    const off = onSignal((signal) => giveUp.abort(new Failure(interruptedBy(signal), '')));
    refusalOf(client).catch((failure) => giveUp.abort(failure));
    const quiet = setTimeout(() => {
      if (client.state === 'disconnected') printError(`waiting for a dispatcher at ${client.connection.address}`);
    }, QUIET_MS);
    try {
      const output = new ByteBuffer();
      format(await command(client, code, { ...options, signal: giveUp.signal }), output);
      stdout.write(output.bytes);
      return Exit.OK;
    } catch (error) {
      if (!(error instanceof TrunklineError)) throw error;
      const text = `${error.code}: ${error.message}`;
      if (isOutcomeUnknown(error)) throw new Failure(Exit.UNKNOWN, `${text} (key ${JSON.stringify(execution)})`);
      giveUp.signal.throwIfAborted();
      throw new Failure(error.retryable ? Exit.TIMEOUT : Exit.REFUSED, text);
    } finally {
      off();
      clearTimeout(quiet);
      await client.close();
    }
  },
};
