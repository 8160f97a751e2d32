// Observes access and stored messages through the SDK, and compares their changes with the effects of a plan.
import assert from 'node:assert/strict';
import type { ReloadReport } from '@trunkline/dispatcher';
import { TrunklineError } from '@trunkline/proto';
import type { Client, QueueInfo } from '@trunkline/subscriber';
import { BLOCKED, CODES, LIVE_CODES, type Settings, sha256, TOKENS, USER_TOKENS } from './configuration-pairs.js';

export type Effect = NonNullable<ReloadReport['effects']>[number];
/** Connects with a token, or resolves with undefined if the dispatcher rejects it. */
export type Connect = (token: string) => Promise<Client | undefined>;

const ALL_TOKENS = ['', ...TOKENS, ...USER_TOKENS];
const ALL_CODES = [...CODES, ...Object.values(BLOCKED), ...LIVE_CODES];
type Verb = 'subscribe' | 'consume';
type Level = 'none' | 'restricted' | 'all';

/** The level of access by `VERB CODE`, and for the admin views by `admin view`. */
type Access = ReadonlyMap<string, Level>;

async function accessOf(client: Client | undefined): Promise<Access> {
  const access = new Map<string, Level>();
  if (client === undefined) return access;
  const denied = new Set<string>();
  const watch = (name: string) => (error: TrunklineError) => void (error.code === 'FORBIDDEN' && denied.add(name));
  for (const code of ALL_CODES) {
    for (const account of ['own', 'other'])
      client.subscribe(code, { params: { account } }, () => {}).on('error', watch(`${account} ${code}`));
    client.consume(code, { group: null, start: 'latest' }, () => {}).on('error', watch(`consume ${code}`));
  }
  // The dispatcher answers in order, so all refusals have arrived before this answer.
  const mayView = await client.queues.list().then(Boolean, (error) => error.code !== 'FORBIDDEN' && assert.fail(error));
  await client.close();
  access.set('admin view', mayView ? 'all' : 'none');
  for (const code of ALL_CODES) {
    access.set(`consume ${code}`, denied.has(`consume ${code}`) ? 'none' : 'all');
    access.set(
      `subscribe ${code}`,
      denied.has(`own ${code}`) ? 'none' : denied.has(`other ${code}`) ? 'restricted' : 'all',
    );
  }
  return access;
}

export async function observeAccess(connect: Connect): Promise<Map<string, Access>> {
  return new Map(
    await Promise.all(ALL_TOKENS.map(async (token) => [token, await accessOf(await connect(token))] as const)),
  );
}

/** Returns a client that may manage queues, if the configuration admits one. */
export async function findOperator(connect: Connect, access: Map<string, Access>): Promise<Client | undefined> {
  const token = ALL_TOKENS.find((each) => access.get(each)!.get('admin view') === 'all');
  return token === undefined ? undefined : connect(token);
}

/** Whether an effect names the client with this token. Undefined if neither file names the token. */
function names(effect: Effect, token: string, files: readonly Settings[]): boolean | undefined {
  const has = (pattern: RegExp) => effect.clients?.some((name) => pattern.test(name)) ?? false;
  if (token === '') return has(/^clients without a token$/);
  const [before, after] = files.map(({ tokens, access }) =>
    TOKENS.includes(token) ? tokens?.includes(token) : access?.tokens.some((entry) => entry.sha256 === sha256(token)),
  );
  if (!before && !after) return undefined;
  if (!TOKENS.includes(token)) return has(new RegExp(`^(the ${before ? 'previous' : 'new'} secret of )?token "user"$`));
  // The plan only counts shared tokens, but each of them either gains or loses everything.
  return has(/in "tokens"$/) && (effect.kind === 'granted' ? !before : !after);
}

function covers({ permissions }: Pick<Effect, 'permissions'>, verb: string, code: number): boolean {
  return (permissions?.[verb] ?? []).some((text) => {
    const [from, to = from] = text.split('-').map(Number) as [number, number?];
    return from <= code && code <= to;
  });
}

/** Whether the role of a token may consume a code. A client cannot observe that while the code is no queue. */
function listsQueue({ access }: Settings, token: string, code: number): boolean {
  const role = token === '' ? access?.anonymous : access?.tokens.find((each) => each.sha256 === sha256(token))?.role;
  const consume = (access?.roles[role ?? '']?.consume ?? []).map(String);
  return covers({ permissions: { consume } }, 'consume', code);
}

const verbOf = ({ kind }: Settings['services'][number]): Verb => (kind === 'queue' ? 'consume' : 'subscribe');

function changeOf(before: Level = 'none', after: Level = 'none'): Effect['kind'] | undefined {
  if (before === after) return undefined;
  return before === 'none' ? 'granted' : after === 'none' ? 'revoked' : after === 'all' ? 'unrestricted' : 'restricted';
}

/** Returns the number of changes, each of which must be in the plan. The plan must name no other. */
export function assertAccessPlanned(
  effects: readonly Effect[],
  files: readonly [Settings, Settings],
  observed: readonly [Map<string, Access>, Map<string, Access>],
): number {
  let changes = 0;
  const [old, fresh] = files.map(({ services }) => services) as [Settings['services'], Settings['services']];
  for (const token of ALL_TOKENS) {
    if (names({ kind: 'granted', text: '' }, token, files) === undefined) continue;
    const own = effects.filter((effect) => names(effect, token, files));
    const [before, after] = observed.map((access) => access.get(token)!) as [Access, Access];
    const view = own.find(({ permissions }) => permissions?.admin?.includes('view'))?.kind;
    assert.equal(view, changeOf(before.get('admin view'), after.get('admin view')), `admin views of "${token}"`);
    for (const entry of fresh) {
      const { code, name } = entry;
      const verb = verbOf(entry);
      const peers = old.filter((other) => verbOf(other) === verb);
      const hasLeft = (other: typeof entry) =>
        !fresh.some((kept) => kept.code === other.code && kept.name === other.name && verbOf(kept) === verb);
      const inPlace = peers.find((other) => other.code === code);
      const moved =
        inPlace?.name === name
          ? undefined
          : peers.findLast((other) => name !== undefined && other.name === name && hasLeft(other));
      const previous = moved ?? inPlace;
      const level = after.get(`${verb} ${code}`);
      const ofEntry = changeOf(previous && before.get(`${verb} ${previous.code}`), level);
      const wasReserved = verb === 'consume' && inPlace === undefined && listsQueue(files[0], token, code);
      const ofCode = changeOf(wasReserved ? 'all' : before.get(`${verb} ${code}`), level);
      const planned = own.filter((effect) => covers(effect, verb, code)).map(({ kind }) => kind);
      const subject = `${verb} ${code} for "${token}"`;
      for (const kind of planned) assert.ok(kind === ofEntry || kind === ofCode, `${kind} ${subject} did not happen`);
      if (ofEntry === undefined) continue;
      changes++;
      const isRevokedBefore =
        ofEntry === 'revoked' && own.some((effect) => effect.kind === ofEntry && covers(effect, verb, previous!.code));
      // A client with full access is not listed for every new entry.
      const isUnlimited =
        previous === undefined &&
        [before, after].every((access) => [...access.values()].every((each) => each === 'all'));
      assert.ok(
        planned.includes(ofEntry) || isRevokedBefore || isUnlimited,
        `${ofEntry} ${subject} is not in the plan`,
      );
    }
  }
  return changes;
}

/** @throws AssertionError unless the effects on messages are exactly the differences between the two lists. */
export function assertMessagesPlanned(
  effects: readonly Effect[],
  before: readonly QueueInfo[],
  after: readonly QueueInfo[],
): void {
  const targets = after.map((queue) => (queue as { options?: { deadLetter?: number } }).options?.deadLetter);
  for (const old of before.filter(({ messages }) => messages > 0)) {
    const { code, messages } = old;
    const fresh = after.find((queue) => queue.code === code);
    const own = effects.filter(
      (effect) => effect.code === code && ['deleted', 'hidden', 'restored', 'passed'].includes(effect.kind),
    );
    const lost = messages - (fresh?.messages ?? 0);
    const happened = [
      ...(fresh?.orphaned && !old.orphaned ? [['hidden', messages]] : []),
      ...(old.orphaned && !fresh?.orphaned ? [['restored', messages]] : []),
      ...(fresh?.name === old.name ? [] : [['passed', messages]]),
      ...(lost > 0 ? [['deleted', lost]] : []),
    ];
    // Dead letters hide a loss, and the list does not show AMQP names.
    if (targets.includes(code) && effects.some(({ kind }) => kind === 'deleted')) continue;
    const planned = own.filter(({ text }) => fresh?.name !== old.name || !text.includes('gets the AMQP name'));
    const isEstimate = (effect: Effect) => effect.text.includes('about ');
    assert.deepEqual(
      planned.flatMap((effect) =>
        !isEstimate(effect) ? [[effect.kind, effect.count]] : lost > 0 ? [[effect.kind, lost]] : [],
      ),
      happened,
      `queue ${code}: ${JSON.stringify({ planned, happened })}`,
    );
  }
}

/** Resolves with the result of a change, or with the message of its refusal. */
export const orRefusal = <T>(change: Promise<T>): Promise<T | string> =>
  change.catch((error) => {
    if (!(error instanceof TrunklineError) || !/^(CONFIG|OPTION|PARAMS)_INVALID$/.test(error.code)) throw error;
    return error.message;
  });
