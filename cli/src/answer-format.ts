// How `request` and `command` print an answer.
import { printableLines } from '@trunkline/proto/internal';
import type { Message } from '@trunkline/subscriber/core';
import type { ByteBuffer } from './byte-buffer.js';
import type { Input, Options } from './command.js';
import { Exit, Failure } from './exit.js';
import { messageJson, readableBody } from './json.js';

const LINE_FEED = 0x0a;

export const formatOptions = {
  json: { help: 'print the response with its metadata, like sub --json' },
  raw: { help: 'write the body unchanged, without a final newline' },
} as const satisfies Options;

export type Format = (message: Message, output: ByteBuffer) => void;

export function formatOf(input: Input): Format {
  if (input.flag('raw') && input.flag('json')) throw new Failure(Exit.USAGE, '--raw and --json cannot be combined');
  if (input.flag('raw')) return (message, output) => output.write(message.body);
  if (input.flag('json')) return (message, output) => output.write(`${messageJson(message)}\n`);
  return writeLine;
}

/** Writes a message body. Control characters are escaped on a terminal, which would otherwise interpret them. */
function writeLine(message: Message, output: ByteBuffer): void {
  const { body } = message;
  output.write(process.stdout.isTTY ? printableLines(readableBody(message)) : body);
  if (body.at(-1) !== LINE_FEED) output.write('\n');
}
