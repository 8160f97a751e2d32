import type { Command } from '../command.js';
import { Exit } from '../exit.js';
import { toJson } from '../json.js';
import { stdout } from '../output.js';
import { table } from '../table.js';
import { adminOptions, adminRequest, withClient } from './admin.js';

/** The dispatcher's report on which params keep requests from sharing a stream, as shown by `trunkline sharing`. */
interface SharingView {
  readonly streams: number;
  readonly examined: number;
  readonly subscribers: number;
  readonly members: readonly {
    readonly name: string;
    readonly values: number;
    readonly upstreams: number;
    readonly saved: number;
  }[];
  readonly together?: { readonly names: readonly string[]; readonly upstreams: number; readonly saved: number };
  readonly writtenDifferently: number;
}

export const sharing: Command = {
  name: 'sharing',
  summary: 'show which params prevent requests from sharing an upstream subscription',
  operands: 'CODE',
  count: { min: 1, max: 1 },
  options: adminOptions,
  details: `Requests share an upstream subscription if their params are equal. A field that identifies the caller, such as a user
or session ID, prevents sharing even if all callers get the same data.

Exit codes: 3 request rejected, 4 timeout.`,
  run: (input) =>
    withClient(input, 'sharing', async (client) => {
      const code = input.code();
      const view = (await adminRequest(client, input, { show: 'sharing', code })) as unknown as SharingView;
      if (input.flag('json')) stdout.json(toJson(view));
      else for (const line of linesOf(code, view)) stdout.line(line);
      return Exit.OK;
    }),
};

function linesOf(code: number, view: SharingView): string[] {
  const { streams, examined, subscribers, members, together, writtenDifferently } = view;
  if (streams === 0) return [`service ${code} has no subscribers`];
  const part = examined < streams ? ` (the first ${examined} of ${streams})` : '';
  const plural = (count: number, what: string) => `${count} ${what}${count === 1 ? '' : 's'}`;
  const shared = plural(examined, 'upstream subscription');
  const lines = [`${plural(subscribers, 'subscriber')} of ${code}, ${shared}${part}`];
  if (members.length > 0) {
    const rows = members.map(({ name, values, upstreams, saved }) => [
      name === '' ? '(entire params)' : name,
      values,
      upstreams,
      saved,
    ]);
    lines.push('', ...table(['params field', 'distinct values', 'subscriptions without it', 'saved'], rows));
  }
  const [best] = members;
  const names = together?.names ?? (best !== undefined && best.saved > 0 && best.name !== '' ? [best.name] : []);
  const { saved, upstreams } = together ?? best ?? { saved: 0, upstreams: examined };
  if (names.length > 0) {
    const text = names.map((name) => JSON.stringify(name)).join(' and ');
    lines.push(
      '',
      `Omitting ${text} would reduce the upstream subscriptions by ${saved}, to ${upstreams}, if the responses do not depend on it.`,
    );
  }
  if (writtenDifferently > 0) {
    lines.push('', `Streams that differ only in notation, such as 1 and "1": ${writtenDifferently}`);
  }
  return lines;
}
