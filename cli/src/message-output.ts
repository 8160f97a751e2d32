import type { Input, Options } from './command.js';
import { Exit, Failure } from './exit.js';
import { messageJson, messageLine, type PrintedMessage, readableBody, toJson } from './json.js';
import { formatHelp, parseFormat } from './message-format.js';
import { note, stdout } from './output.js';

export const outputOptions = {
  output: {
    value: 'FORMAT',
    help: 'message format: body, json or a template such as "%k %s\\n"; events go to standard error',
  },
  json: { help: 'print one JSON object per line' },
} as const satisfies Options;

export const outputHelp = `With --output, standard output contains only messages, in one of these formats:
  body    the unmodified body, followed by a line feed
  json    the message as printed by --json
  FORMAT  a template with the following placeholders; no line feed is added
${formatHelp.replaceAll(/^/gm, '        ')}
On a terminal, control characters and bidirectional text marks are shown as \\xNN or \\uNNNN.`;

/** Writes messages and events in the format selected by `--output` or `--json`. */
export class MessageOutput {
  /**
   * Writes one message to standard output.
   * @throws TrunklineError META_INVALID
   */
  readonly message: (message: PrintedMessage) => void;
  /** Whether events are written as JSON lines between the messages. */
  readonly json: boolean;
  /** Whether standard output is reserved for messages. */
  readonly messagesOnly: boolean;

  constructor(input: Input) {
    const format = input.text('output');
    this.json = input.flag('json');
    this.messagesOnly = format !== undefined;
    if (this.json && format !== undefined) throw new Failure(Exit.USAGE, '--json and --output cannot be used together');
    if (format === undefined) this.message = this.json ? writeJson : writeLine;
    else this.message = writerOf(format, process.stdout.isTTY === true);
  }

  /** @param text Human-readable form of the event, used without `--json`. */
  event(fields: object, text: string): void {
    if (this.json) stdout.json(toJson(fields));
    else if (this.messagesOnly) note(`-- ${text}`);
    else stdout.line(`-- ${text}`);
  }
}

const writeLine = (message: PrintedMessage) => stdout.line(messageLine(message));
const writeJson = (message: PrintedMessage) => stdout.json(messageJson(message));

function writeBody({ body }: PrintedMessage): void {
  stdout.write(body);
  stdout.write('\n');
}

function writerOf(format: string, terminal: boolean): (message: PrintedMessage) => void {
  if (format === 'json') return writeJson;
  if (format === 'body') return terminal ? (message) => stdout.line(readableBody(message)) : writeBody;
  const pieces = parseFormat(format, terminal);
  if (!pieces.some((piece) => typeof piece === 'function')) {
    const example = "a template with placeholders such as '%k %s\\n'";
    throw new Failure(Exit.USAGE, `--output must be body, json or ${example}, not ${JSON.stringify(format)}`);
  }
  return (message) => {
    // Decode the metadata first, so that invalid metadata throws before any part of the message is written.
    if (message.meta === undefined) return;
    for (const piece of pieces) stdout.write(typeof piece === 'function' ? piece(message) : piece);
  };
}
