// Applies the second configuration of a random pair to a dispatcher with stored messages, by restart and by reload,
// and then a random declaration.
import assert from 'node:assert/strict';
import { cpSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { setTimeout as pause } from 'node:timers/promises';
import { checkFiles, Daemon, type Queue, queueDefaults } from '@trunkline/dispatcher/internal';
import { encodeMeta, silentLog, singleMessage, TrunklineError, Type } from '@trunkline/proto/internal';
import { curveKeyPair } from '@trunkline/proto/zmq';
import { type Client, connect, type QueueInfo } from '@trunkline/subscriber';
import { temporaryFolder } from '../../support/cli-daemon.js';
import { quiet } from '../../support/in-process-daemon.js';
import { Dice } from '../../support/simulated-runtime.js';
import { until } from '../../support/wait.js';
import {
  ALLOWLISTS,
  AMQP_NAMES,
  BLOCKED,
  drawDeclaration,
  drawPair,
  type Settings,
  sha256,
  TOKENS,
  USER_TOKENS,
  withBlockedQueues,
} from './configuration-pairs.js';
import {
  assertAccessPlanned,
  assertMessagesPlanned,
  type Connect,
  type Effect,
  findOperator,
  observeAccess,
  orRefusal,
} from './observed-plan.js';
import { RunningClients } from './running-clients.js';

const MESSAGES = 5;
const server = curveKeyPair();
const keys = [curveKeyPair(), curveKeyPair()];

/** What a client owns. It may also connect without presenting its token. */
interface Credentials {
  readonly token: string;
  readonly key: number | undefined;
}

/** The model: whether a configuration lets a client use the admin views. */
function grants({ tokens = [], access, curve, http, amqp }: Settings, { token, key }: Credentials): boolean {
  const allowed = curve?.allowedKeysFile === undefined ? [0, 1] : ALLOWLISTS[curve.allowedKeysFile]!;
  if ((http ?? amqp) === undefined && curve !== undefined && (key === undefined || !allowed.includes(key)))
    return false;
  if (tokens.includes(token) || (tokens.length === 0 && access === undefined)) return true;
  const named = access?.tokens.find((entry) => entry.sha256 === sha256(token));
  return named?.role === 'reader' || access?.anonymous === 'reader';
}

async function listsQueues({ address }: Daemon, { token, key }: Credentials): Promise<boolean> {
  const curve = key === undefined ? {} : { curve: { ...keys[key]!, serverKey: server.publicKey } };
  try {
    await using client = await connect(address, { ...quiet, token, ...curve });
    await client.queues.list();
    return true;
  } catch (error) {
    if (!(error instanceof TrunklineError) || error.code === 'TIMEOUT') throw error;
    return false;
  }
}

/** Returns the clients that can list the queues on any listener. */
async function admitted(daemon: Daemon): Promise<Credentials[]> {
  const { httpAddress, dispatcher } = daemon;
  const tries = ['', ...TOKENS, ...USER_TOKENS].flatMap((token) => {
    const ways = (dispatcher.configuration.curve === undefined ? [undefined] : [0, 1]).map(async (key) =>
      (await listsQueues(daemon, { token, key })) ? [{ token, key }] : [],
    );
    if (httpAddress === undefined) return ways;
    const headers = { connection: 'close', ...(token !== '' && { authorization: `Bearer ${token}` }) };
    const viaHttp = fetch(`${httpAddress}/api/queues`, { headers });
    return [...ways, viaHttp.then(({ ok }) => (ok ? [{ token, key: undefined }] : []))];
  });
  return (await Promise.all(tries)).flat();
}

async function fill(queue: Queue, code: number): Promise<void> {
  const meta = code === BLOCKED.source ? encodeMeta({ ttlMs: 1 }) : new Uint8Array();
  const body = Buffer.concat([meta, new Uint8Array(100)]);
  const message = singleMessage({ type: Type.PUBLISH, metaLength: meta.length }, body);
  while (queue.depth < MESSAGES) {
    await new Promise((stored, refused) =>
      queue.publishBuffer.append(message.slice(), 0, message.length, 1, 0, { stored, refused }),
    );
  }
}

/** Fills every queue, and returns the codes of those that match `isKept`. */
async function fillAll({ dispatcher }: Daemon, isKept: (queue: Queue) => boolean): Promise<number[]> {
  const entries = [...dispatcher.queues.all()];
  await Promise.all(entries.map(({ queue, declaration }) => fill(queue, declaration.code)));
  return entries.filter(({ queue }) => isKept(queue)).map(({ declaration }) => declaration.code);
}

/** Declares a queue as an operator would, and one as an AMQP client would, unless the code or the name is taken. */
async function declareAtRunTime({ dispatcher: { queues, owners } }: Daemon): Promise<void> {
  const amqp = { vhost: '/', name: AMQP_NAMES[0]! };
  if (queues.named('/', amqp.name) === undefined) queues.add({ code: 3e9, name: 'amqp', options: queueDefaults, amqp });
  if (owners.find(4) === undefined) await queues.declare({ code: 4, name: 'admin', options: queueDefaults });
}

async function assertKept({ dispatcher }: Daemon, codes: readonly number[]): Promise<void> {
  // A new group makes the queue apply its TTL, and age limits are checked every 50 ms. Waiting too briefly could only hide a fault.
  for (const code of codes) dispatcher.queues.find(code)?.groupSet.ensure('probe', { expireHead: true });
  await pause(120);
  const depths = codes.map((code) => [code, dispatcher.queues.stored(code)?.queue.depth]);
  assert.deepEqual(
    depths,
    codes.map((code) => [code, MESSAGES]),
  );
}

function refusal(error: unknown): undefined {
  assert.match((error as TrunklineError).code, /^(CONFIG|OPTION)_INVALID$/, String(error));
  return undefined;
}

export type Outcomes = Record<
  | 'restarted'
  | 'restartRefused'
  | 'reloaded'
  | 'reloadRefused'
  | 'admitted'
  | 'admittedByKey'
  | 'accessChanges'
  | 'accessLosses'
  | 'declared'
  | 'declareRefused'
  | 'deleted'
  | 'hidden'
  | 'restored'
  | 'passed'
  | 'unrestricted',
  number
>;

function connectTo({ address, dispatcher }: Daemon): Connect {
  const curve = dispatcher.configuration.curve && { curve: { ...keys[0]!, serverKey: server.publicKey } };
  return (token) =>
    connect(address, { ...quiet, token, ...curve }).catch((error) => {
      if (error.code !== 'UNAUTHENTICATED') throw error;
      return undefined;
    });
}

/** Waits until the messages are as planned, and checks that they stay so. */
async function assertMessages(
  daemon: Daemon,
  operator: Client,
  effects: readonly Effect[],
  before: readonly QueueInfo[],
): Promise<void> {
  for (const { queue } of daemon.dispatcher.queues.all()) queue.groupSet.ensure('probe', { expireHead: true });
  const check = async () => assertMessagesPlanned(effects, before, await operator.queues.list());
  await until(
    () =>
      check().then(
        () => true,
        () => false,
      ),
    'the messages are as planned',
    5000,
  ).catch(() => {});
  await pause(120);
  await check();
}

/** Makes a change after its dry run. Returns its effects, or undefined if it was refused. */
async function runPlanned(change: (dryRun: boolean) => Promise<{ effects?: readonly Effect[] }>, outcomes: Outcomes) {
  const [planned, done] = [await orRefusal(change(true)), await orRefusal(change(false))].map((result) =>
    typeof result === 'string' ? result : (result.effects ?? []),
  );
  assert.deepEqual(done, planned, 'the dry run predicts the real run');
  if (typeof done === 'string') return undefined;
  for (const { kind } of done!) if (kind in outcomes) outcomes[kind as keyof Outcomes]++;
  return done;
}

async function checkDeclaration(dice: Dice, daemon: Daemon, operator: Client, outcomes: Outcomes): Promise<void> {
  const declaration = drawDeclaration(dice);
  const before = await operator.queues.list();
  const declare = async (dryRun: boolean) =>
    (await operator.request(0, { params: { do: 'declareQueue', ...declaration, dryRun } })).json() as {
      effects?: Effect[];
    };
  const effects = await runPlanned(declare, outcomes);
  outcomes[effects === undefined ? 'declareRefused' : 'declared']++;
  // Without `discard`, only a size limit that the declaration names may delete messages.
  for (const { kind, text } of effects ?? []) {
    if (kind !== 'deleted' || declaration.discard) continue;
    const limits = text.match(/\b(max[A-Z]\w+|messageTtl|retain|deadLetter)\b/g);
    assert.ok(
      limits?.every((limit) => ['maxMessages', 'maxBytes'].includes(limit) && limit in declaration.options),
      text,
    );
  }
  await assertMessages(daemon, operator, effects ?? [], before);
}

async function checkPair(
  dice: Dice,
  directory: string,
  [first, second]: [Settings, Settings],
  outcomes: Outcomes,
): Promise<void> {
  const [file, data, backup] = ['trunkline.json', 'data', 'backup'].map((name) => join(directory, name)) as [
    string,
    string,
    string,
  ];
  const write = (settings: Settings) => writeFileSync(file, JSON.stringify(settings));
  const start = () => Daemon.start({ file, log: { ...silentLog, level: 'error' } });
  const assertAccess = async (daemon: Daemon, files: readonly Settings[]) => {
    const clients = await admitted(daemon);
    outcomes.admitted += clients.length;
    outcomes.admittedByKey += clients.filter(({ key }) => key !== undefined).length;
    assert.deepEqual(
      clients.filter((client) => !files.some((settings) => grants(settings, client))),
      [],
    );
  };

  for (const path of [data, backup]) rmSync(path, { recursive: true, force: true });
  const former = first.services.some(({ code }) => code === 3) ? [] : [{ code: 3, kind: 'queue', name: 'former' }];
  write({ ...first, services: [...first.services, ...former] });
  let durable: number[];
  {
    await using daemon = await start();
    await declareAtRunTime(daemon);
    durable = await fillAll(daemon, (queue) => queue.durable);
    write(first);
    await daemon.reloadOrThrow();
  }
  cpSync(data, backup, { recursive: true });

  write(second);
  const [checked] = await checkFiles([file]);
  {
    await using daemon = await start().catch(refusal);
    assert.equal(checked!.problems.length === 0, daemon !== undefined, 'check predicts the start');
    outcomes[daemon === undefined ? 'restartRefused' : 'restarted']++;
    if (daemon !== undefined) {
      await Promise.all([
        assertKept(daemon, second.dataDirectory === undefined ? [] : durable),
        assertAccess(daemon, [second]),
      ]);
    }
  }

  // After a refused start, continue with the directory that it has left behind.
  if (checked!.problems.length === 0) {
    rmSync(data, { recursive: true });
    cpSync(backup, data, { recursive: true });
  }
  write(first);
  await using daemon = await start();
  for (const code of durable) assert.equal(daemon.dispatcher.queues.stored(code)?.queue.depth, MESSAGES);
  await fillAll(daemon, () => true);
  // Let the newest message become older than the shortest age limit.
  await pause(3);
  const connect = connectTo(daemon);
  const accessBefore = await observeAccess(connect);
  const messagesBefore = await findOperator(connect, accessBefore).then(async (client) => {
    await using operator = client;
    return await operator?.queues.list();
  });
  await using running = await RunningClients.start(connect, first, second);
  write(second);
  const options = { discard: dice.chance(0.6) };
  const effects = await runPlanned(
    (dryRun) => (dryRun ? daemon.planReload(options) : daemon.reloadOrThrow(options)),
    outcomes,
  );
  outcomes[effects === undefined ? 'reloadRefused' : 'reloaded']++;
  assert.ok(options.discard || !effects?.some(({ kind }) => kind === 'deleted'));
  outcomes.accessLosses += await running.assertPlanned(effects ?? []);
  await running[Symbol.asyncDispose]();
  await assertAccess(daemon, effects === undefined ? [first] : [first, second]);
  const accessAfter = await observeAccess(connect);
  outcomes.accessChanges += assertAccessPlanned(
    effects ?? [],
    [first, effects ? second : first],
    [accessBefore, accessAfter],
  );
  await using operator = await findOperator(connect, accessAfter);
  if (operator === undefined) return;
  if (messagesBefore !== undefined) await assertMessages(daemon, operator, effects ?? [], messagesBefore);
  await checkDeclaration(dice, daemon, operator, outcomes);
}

/** Checks the pair of each seed, and that a long run produces every outcome. */
export async function checkTransitions(t: TestContext, seeds: readonly number[]): Promise<void> {
  const directory = temporaryFolder(t);
  const write = (name: string, text: string) => writeFileSync(join(directory, name), `${text}\n`, { mode: 0o600 });
  write('server.public', server.publicKey);
  write('server.secret', server.secretKey);
  for (const [name, listed] of Object.entries(ALLOWLISTS))
    write(name, listed.map((at) => keys[at]!.publicKey).join('\n'));
  const outcomes = {
    restarted: 0,
    restartRefused: 0,
    reloaded: 0,
    reloadRefused: 0,
    admitted: 0,
    admittedByKey: 0,
    accessChanges: 0,
    accessLosses: 0,
    declared: 0,
    declareRefused: 0,
    deleted: 0,
    hidden: 0,
    restored: 0,
    passed: 0,
    unrestricted: 0,
  };
  for (const seed of seeds) {
    const dice = new Dice(seed);
    const pair = withBlockedQueues(new Dice(seed + 1_000_000), drawPair(dice, directory), MESSAGES);
    await checkPair(dice, directory, pair, outcomes).catch((cause) => {
      throw new Error(`seed ${seed}:\n${pair.map((settings) => JSON.stringify(settings)).join('\n')}`, { cause });
    });
  }
  t.diagnostic(JSON.stringify(outcomes));
  if (seeds.length >= 200)
    assert.ok(
      Object.values(outcomes).every((count) => count > 0),
      JSON.stringify(outcomes),
    );
}
