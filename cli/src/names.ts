import type { Command, Input } from './command.js';
import { adminRequest, withClient } from './commands/admin.js';
import { Exit, Failure } from './exit.js';

interface Match {
  readonly from: number;
  readonly to: number;
  readonly vhost?: string;
}

const codesText = ({ from, to }: Match): string => (from === to ? `${from}` : `${from}-${to}`);

/**
 * Replaces a name in a command's CODE operand with the code that the dispatcher has for it.
 * @throws Failure USAGE if the name is unknown or ambiguous.
 */
export async function withNameResolved(command: Command, kind: 'live' | 'queue', input: Input): Promise<Input> {
  const [name = ''] = input.operands;
  if (command.operands?.startsWith('CODE') !== true || /^[\d-]*$/.test(name)) return input;
  const shown = JSON.stringify(name);
  if (input.flag('bind')) throw new Failure(Exit.USAGE, `--bind has no dispatcher to look up ${shown}: use a code`);
  const matches = await lookUp(input, name, kind === 'queue');
  const [match] = matches;
  if (match === undefined) {
    const what = kind === 'queue' ? 'queue' : 'live service';
    throw new Failure(Exit.USAGE, `no ${what} that you may use is named ${shown} (see trunkline services)`);
  }
  const takesRange = command.operands.startsWith('CODE[-CODE]');
  if (matches.length === 1 && (match.from === match.to || takesRange)) return input.resolved(codesText(match));
  const choices = matches.map((each) => `${codesText(each)}${each.vhost ? ` (vhost ${each.vhost})` : ''}`);
  const caution = matches.some(({ vhost }) => vhost)
    ? ' (look it up each time, because the code of an AMQP queue can change)'
    : '';
  throw new Failure(
    Exit.USAGE,
    `the name ${shown} belongs to several codes: use one of ${choices.join(', ')}${caution}`,
  );
}

async function lookUp(input: Input, name: string, queue: boolean): Promise<Match[]> {
  const { items } = await withClient(input, 'lookup', (client) =>
    adminRequest(client, input, { show: 'codes', name, queue }),
  );
  return items as Match[];
}
