import { exactText } from '@trunkline/dispatcher/internal/words';
import { TrunklineError } from '@trunkline/proto';
import type { Client, PurgeResult } from '@trunkline/subscriber/core';
import { purgeInSteps } from '@trunkline/subscriber/internal';
import type { Command, Input } from '../command.js';
import { Exit, Failure } from '../exit.js';
import { toJson } from '../json.js';
import { printError, stdout } from '../output.js';
import { Progress } from '../progress.js';
import { adminRequest, withClient } from './admin.js';
import { action } from './queue-action.js';

const purgeAll = action(
  {
    name: 'purge',
    summary: 'delete all messages in a queue, or those that match a filter',
    operands: 'CODE',
    operandCount: 1,
    options: {
      filter: { value: 'EXPR', help: 'delete only the messages that match this CEL filter' },
      'dry-run': { help: 'with --filter, count the messages without deleting them' },
    },
    details: `With --filter, messages that are published after the start are spared, and an interrupted command can be run again.
If standard error is a terminal, a progress line is shown.

Exit codes: 1 some messages were skipped, 3 request rejected, 4 timeout.`,
  },
  () => ({ do: 'purge' }),
  ({ purged }) => `${purged} messages dropped`,
);

export const purge: Command = {
  ...purgeAll,
  async run(input) {
    const filter = input.text('filter');
    if (filter === undefined && input.flag('dry-run'))
      throw new Failure(Exit.USAGE, '--dry-run needs --filter: to count all messages, use --filter true');
    if (filter === undefined) return purgeAll.run(input);
    if (filter.trim() === '') throw new Failure(Exit.USAGE, '--filter is empty, so nothing was deleted');
    return withClient(input, 'purge', (client) => purgeMatching(client, input, filter));
  },
};

async function purgeMatching(client: Client, input: Input, filter: string): Promise<number> {
  const dryRun = input.flag('dry-run');
  let latest: PurgeResult | undefined;
  let requests = 0;
  const progress = new Progress(
    () => latest?.examined ?? 0,
    (rate) =>
      latest === undefined
        ? 'purge: starting'
        : `${summary(latest.purged, dryRun)}, ${exactText(latest.remaining)} to examine, ${rate}`,
  );
  const request = (params: object) => {
    requests++;
    return adminRequest(client, input, params);
  };
  const onProgress = (result: PurgeResult) => {
    latest = result;
  };
  try {
    const result = await purgeInSteps(request, input.queueCode(), filter, { dryRun, onProgress });
    progress.stop();
    if (input.flag('json')) stdout.json(toJson(result));
    else stdout.lines(describe(result, dryRun));
    return result.skipped === 0 ? Exit.OK : Exit.FAILED;
  } catch (error) {
    progress.stop();
    if (requests > 1 && !dryRun) printError(`the purge is incomplete: at least ${summary(latest?.purged ?? 0, false)}`);
    if (!(error instanceof TrunklineError)) throw error;
    throw new Failure(Exit.REFUSED, `${error.code}: ${error.message}`, { cause: error });
  }
}

function summary(purged: number, dryRun: boolean): string {
  return `${purged} ${purged === 1 ? 'message' : 'messages'} ${dryRun ? 'would be dropped' : 'dropped'}`;
}

function describe({ purged, examined, skipped }: PurgeResult, dryRun: boolean): string {
  const line = `${summary(purged, dryRun)}, of ${examined} examined`;
  return skipped === 0
    ? line
    : `${line}\n${skipped} skipped: they are unreadable, or were being moved to another queue`;
}
