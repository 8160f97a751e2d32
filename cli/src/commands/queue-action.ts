import type { Command, Input } from '../command.js';
import { Exit, Failure } from '../exit.js';
import { toJson } from '../json.js';
import { stdout } from '../output.js';
import { Progress } from '../progress.js';
import { adminOptions, adminRequest, withClient } from './admin.js';

type QueueFields = Readonly<Record<string, unknown>>;

/**
 * Defines a command that runs one admin action on a queue.
 * @param result Returns the line to print, or a `Failure` if the target of the action does not exist.
 */
export function action(
  command: Pick<Command, 'name' | 'summary' | 'operands' | 'options' | 'details'> & { operandCount: number },
  params: (input: Input) => QueueFields,
  result: (answer: QueueFields, input: Input) => string | Failure,
): Command {
  const { operandCount, options, ...rest } = command;
  return {
    ...rest,
    count: { min: operandCount, max: operandCount },
    options: { ...options, ...adminOptions, json: { help: 'print the result as JSON' } },
    run: (input) =>
      withClient(input, command.name, async (client) => {
        const fields = { code: input.queueCode(), ...params(input) };
        const answer = await withElapsed(command.name, adminRequest(client, input, fields));
        const text = result(answer, input);
        const json = input.flag('json');
        if (json) stdout.json(toJson(answer));
        if (text instanceof Failure) {
          if (json) return text.exit;
          throw text;
        }
        if (!json) stdout.lines(text);
        return Exit.OK;
      }),
  };
}

/** Shows the elapsed time on a terminal while waiting for a response. */
async function withElapsed<T>(name: string, answer: Promise<T>): Promise<T> {
  const start = performance.now();
  const progress = new Progress(
    () => 0,
    () => `${name}: ${((performance.now() - start) / 1000).toFixed(1)} s`,
  );
  try {
    return await answer;
  } finally {
    progress.stop();
  }
}
