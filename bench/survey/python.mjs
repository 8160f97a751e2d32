// The Python SDK. Two processes run python/main.py, and each case measures one of them. PYTHON selects the interpreter.
import { spawn, spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { checkout } from '../lib/builds.mjs';
import nats from '../systems/nats.mjs';
import { openDispatcher, tokenOf } from './setup.mjs';

const PYTHON = process.env.PYTHON ?? 'python3';
const PROGRAM = join(import.meta.dirname, 'python/main.py');
const [CALL, PLAIN_CALL, POOLED_CALL, COMMAND, TYPED_CALL, MANUAL_CALL] = [1, 2, 3, 4, 5, 6];
const [TABLE_QUERY, VALUE_QUERY, MEMBER, AUTHORIZED, PER_USER, EVENTS, UNDECLARED, UNUSED] = [
  10, 11, 12, 13, 14, 15, 16, 17,
];
const [QUEUE, ORDERED_QUEUE] = [30, 31];
const team = { params: { type: 'object', properties: { team: { type: 'integer' } } }, keep: 'last', linger: '0s' };
const stream = { overflow: ['block'], linger: '0s' };
const services = [
  ...[CALL, PLAIN_CALL, POOLED_CALL, TYPED_CALL, MANUAL_CALL].map((code) => ({
    code,
    serves: 'calls',
    deadline: '1m',
  })),
  { code: COMMAND, serves: 'commands', deadline: '1m' },
  { code: TABLE_QUERY, keep: { lastPerKey: 10_000 } },
  { code: VALUE_QUERY, keep: 'last' },
  { code: MEMBER, perUser: true, ...team },
  { code: AUTHORIZED, authorize: MEMBER, ...team },
  { code: PER_USER, perUser: true, ...team },
  { code: EVENTS, serves: 'events', ...stream },
  { code: UNDECLARED, ...stream },
  { code: UNUSED, keep: 'last' },
  { code: QUEUE, kind: 'queue', storage: 'memory' },
  { code: ORDERED_QUEUE, kind: 'queue', storage: 'memory', order: 'key' },
];

const succeeds = (program) => spawnSync(PYTHON, ['-c', program]).status === 0;

/** Returns a function that runs a step in a new process, and resolves with its units and the process's CPU time. */
function startPython(stack, args) {
  const env = { ...process.env, PYTHONDONTWRITEBYTECODE: '1', PYTHONPATH: join(checkout(), 'python-sdk/src') };
  const child = spawn(PYTHON, [PROGRAM, ...args], { env, stdio: ['pipe', 'pipe', 'inherit'] });
  stack.defer(() => void child.kill('SIGKILL'));
  const replies = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
  return async (step) => {
    child.stdin.write(`${step}\n`);
    const { value, done } = await replies.next();
    if (done) throw new Error(`Python has ended in the step ${step}`);
    const [units, cpuUs] = value.split(' ').map(Number);
    return { units, cpuUs };
  };
}

/** A side runs `step` in the client, after the unmeasured step `first`, and measures the process `measured`. */
const client = (step, first) => ({ step, first, measured: 'client' });
const provider = (step) => ({ step, measured: 'provider' });
const worker = (step, code) => client(`${step} ${code}`, `fill ${code}`);

const comparison = (name, title, { sides: [own, other], user, ...rest }) => ({
  name: `python-${name}`,
  title: `Python: ${title}`,
  ...rest,
  async open(size, stack) {
    const { url, token } = await openDispatcher(stack, { services, user });
    const server = stack.adopt(await nats.start(), (each) => each.stop('SIGKILL'));
    const processes = {};
    for (const role of ['provider', 'client']) {
      const login = user !== undefined && role === 'client' ? await tokenOf(1) : token;
      processes[role] = startPython(stack, [role, String(size), url, login, server.url]);
      await processes[role]('nothing');
    }
    const side = (options) => async () => {
      const cpu = async () => (await processes[options.measured]('nothing')).cpuUs;
      await processes.client(options.first ?? 'nothing');
      const before = await cpu();
      const { units } = await processes.client(options.step);
      return ((await cpu()) - before) / units;
    };
    return { trunkline: side(own), baseline: side(other) };
  },
});

const model = (name, title, baseline, own, other) =>
  comparison(name, `json() of N orders as ${title}`, {
    baseline,
    unit: 'order',
    sizes: [1, 1000],
    sides: [client(own), client(other)],
  });
const call = (name, title, baseline, ...sides) =>
  comparison(name, `${title}, N orders each, 32 in flight`, { baseline, unit: 'call', sizes: [1, 30], sides });
const query = (name, code, step) =>
  comparison(`${name}-query`, `the rerun of a ${name} query with N orders`, {
    baseline: 'encoding and comparing',
    unit: 'order',
    sizes: [300, 3000],
    sides: [provider(`rerun ${code}`), client(step)],
  });
const job = (name, title, baseline, ...sides) =>
  comparison(name, `${title}, N orders per job`, { baseline, unit: 'job', sizes: [1, 30], sides });

const NATS = 'a minimal NATS client';
const cases = () => [
  model('dataclasses', 'dataclasses', 'json.loads and constructors', 'dataclasses', 'dataclasses_by_hand'),
  model('typed-dicts', 'TypedDicts', 'json.loads', 'typed_dicts', 'loads'),
  ...(succeeds('from pydantic import TypeAdapter')
    ? [model('pydantic', 'Pydantic models', 'validate_json', 'pydantic', 'validate_json')]
    : []),
  call(
    'typed-response',
    'a response of dataclasses',
    'dictionaries built by hand',
    provider(`request ${TYPED_CALL}`),
    provider(`request ${MANUAL_CALL}`),
  ),
  call('caller', 'a call as caller', NATS, client(`request ${CALL}`), client('nats_request')),
  call('provider', 'a call as provider', NATS, provider(`request ${CALL}`), provider('nats_request')),
  call(
    'def-handler',
    'a def handler',
    'asyncio.to_thread',
    provider(`request ${PLAIN_CALL}`),
    provider(`request ${POOLED_CALL}`),
  ),
  call('command-caller', 'a command as caller', 'a call', client('command'), client(`request ${CALL}`)),
  call('command-provider', 'a command as provider', 'a call', provider('command'), provider(`request ${CALL}`)),
  query('table', TABLE_QUERY, 'compare_rows'),
  query('value', VALUE_QUERY, 'compare_value'),
  comparison('invalidate', 'invalidate, N in flight', {
    baseline: NATS,
    unit: 'invalidation',
    sizes: [32, 320],
    sides: [client('invalidate'), client('nats_notify')],
  }),
  comparison('authorizer', 'an authorizer and a query for N teams', {
    baseline: 'a per-user query alone',
    unit: 'subscription',
    sizes: [50, 500],
    user: { subscribe: [AUTHORIZED, PER_USER] },
    sides: [provider(`open_teams ${AUTHORIZED}`), provider(`open_teams ${PER_USER}`)],
  }),
  comparison('events', 'a reader of events with N orders', {
    baseline: 'a stream without a kind',
    unit: 'order',
    sizes: [1, 30],
    sides: [client(`read ${EVENTS}`), client(`read ${UNDECLARED}`)],
  }),
  job(
    'blocking-worker',
    'the blocking worker',
    'the asyncio worker',
    worker('work_blocking', QUEUE),
    worker('work', QUEUE),
  ),
  job(
    'ordered-worker',
    'the worker of an ordered queue',
    'an unordered queue',
    worker('work', ORDERED_QUEUE),
    worker('work', QUEUE),
  ),
];

export default succeeds('import sys; sys.exit(sys.version_info < (3, 11))') ? cases() : [];
