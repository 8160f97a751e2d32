import { exactText } from '@trunkline/dispatcher/internal/words';
import { printable } from '@trunkline/proto/internal';
import type { RedriveResult } from '@trunkline/subscriber/core';
import { redriveInSteps } from '@trunkline/subscriber/internal';
import { type Command, integerOf } from '../command.js';
import { Exit } from '../exit.js';
import { groupNameOf } from '../group.js';
import { toJson } from '../json.js';
import { printError, stdout } from '../output.js';
import { Progress } from '../progress.js';
import { definedOnly } from '../watch.js';
import { adminOptions, adminRequest, withClient } from './admin.js';

export const redrive: Command = {
  name: 'redrive',
  summary: 'move dead letters back to the consumer groups that failed them',
  operands: 'CODE',
  count: { min: 1, max: 1 },
  options: {
    filter: { value: 'EXPR', help: 'move only the dead letters that match this CEL filter' },
    group: { value: 'NAME', help: 'move only the dead letters of this consumer group' },
    to: { value: 'QUEUE', help: 'move the messages to the queue with this code or name instead' },
    limit: { value: 'N', help: 'move at most N messages' },
    'keep-x-death': { help: 'leave the x-death header of AMQP messages unchanged' },
    'dry-run': { help: 'report the messages without moving them' },
    ...adminOptions,
    json: { help: 'print the result as JSON' },
  },
  details: `CODE is a dead letter queue, or a queue whose dead letters are to be moved. Each message is moved atomically, so
an interrupted command can be run again. If standard error is a terminal, a progress line is shown.

Exit codes: 1 some messages cannot be moved, or a restart has interrupted --limit, 3 request rejected, 4 timeout.`,
  run: (input) =>
    withClient(input, 'redrive', async (client) => {
      const dryRun = input.flag('dry-run');
      const given = input.text('to');
      const to = given !== undefined && /^\d+$/.test(given) ? integerOf('--to', given, 1, 0xffff_ffff) : given;
      const selection = {
        to,
        filter: input.text('filter'),
        group: groupNameOf(input),
        limit: input.integer('limit', 1),
        keepXDeath: input.flag('keep-x-death'),
      };
      let latest: RedriveResult | undefined;
      const progress = new Progress(
        () => latest?.examined ?? 0,
        (rate) =>
          latest === undefined
            ? 'redrive: starting'
            : `${summary(latest, dryRun)}, ${exactText(latest.remaining)} to examine, ${rate}`,
      );
      const onProgress = (result: RedriveResult) => {
        latest = result;
      };
      try {
        const request = (params: object) => adminRequest(client, input, params);
        const result = await redriveInSteps(request, input.queueCode(), {
          ...definedOnly(selection),
          dryRun,
          onProgress,
        });
        progress.stop();
        const isSelective = (selection.filter ?? selection.group) !== undefined;
        if (input.flag('json')) stdout.json(toJson(result));
        else for (const line of lines(result, dryRun, isSelective)) stdout.line(line);
        for (const warning of result.warnings ?? []) printError(printable(`warning: ${warning}`));
        const isCutShort = result.uncertain === true && selection.limit !== undefined;
        return result.skipped === 0 && !isCutShort ? Exit.OK : Exit.FAILED;
      } catch (error) {
        progress.stop();
        if (latest !== undefined && !dryRun) printError(`at least ${summary(latest, false)}`);
        throw error;
      }
    }),
};

function summary({ redriven }: RedriveResult, dryRun: boolean): string {
  return `${redriven} ${redriven === 1 ? 'message' : 'messages'} ${dryRun ? 'would be redriven' : 'redriven'}`;
}

function lines(result: RedriveResult, dryRun: boolean, isSelective: boolean): string[] {
  const { deadLetterQueue, destinations, reasons, examined, redriven, skipped } = result;
  const matchedNothing = isSelective && examined > 0 && redriven + skipped === 0;
  const queue = (code: number) => {
    const name = result.names?.[code] ?? `${code}`;
    return name === `${code}` ? `queue ${code}` : `queue ${code} (${name})`;
  };
  const receivers = (group: string) => (group === '' ? 'no group' : group === '*' ? 'all groups' : `group ${group}`);
  return [
    `${result.uncertain ? 'at least ' : ''}${summary(result, dryRun)} from ${queue(deadLetterQueue)}`,
    ...destinations.map(({ code, group, messages }) => `  ${messages} to ${queue(code)}, ${receivers(group)}`),
    ...reasons.map(({ reason, messages }) => `  ${messages} skipped: ${reason}`),
    ...(matchedNothing
      ? [
          `  ${examined} examined, but none matches --group or --filter: see their attributes with trunkline peek ${deadLetterQueue}`,
        ]
      : []),
  ].map((line) => printable(line));
}
