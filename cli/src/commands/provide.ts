import { CommandService } from '@trunkline/dispatcher/internal/commands';
import { TrunklineError } from '@trunkline/proto';
import { missingProtection, parseAddress } from '@trunkline/proto/internal';
import { type BindOptions, bind, type Codes, connect, type Provider } from '@trunkline/publisher';
import { withCutOffListener } from '@trunkline/publisher/internal';
import { addressesOf, connectionOptions, connectOptions, processOptions } from '../client.js';
import { type Command, type Input, integerOf } from '../command.js';
import { allowedKeysOf, pairOf } from '../curve.js';
import { Exit, Failure } from '../exit.js';
import { printError, stdout } from '../output.js';
import { onSignal } from '../signals.js';

const DEFAULT_KILL = 5000;

export const provide: Command = {
  name: 'provide',
  summary: 'serve the output of a command as a service',
  operands: 'CODE[-CODE] -- COMMAND ARGS…',
  count: { min: 1, max: 1 },
  takesCommand: true,
  options: {
    connect: { value: 'ADDRESS', help: 'connect to the dispatcher at this address (same as --dispatcher)' },
    bind: {
      value: 'ADDRESS',
      help: 'listen on this address instead, for a dispatcher that lists it as a static provider',
    },
    everywhere: { help: 'connect to all addresses at once (the nodes of one cluster)' },
    drain: { value: 'DURATION', help: 'maximum wait for running calls at SIGTERM or SIGINT (default: no limit)' },
    'timeout-kill': {
      value: 'DURATION',
      help: 'delay between SIGTERM and SIGKILL when stopping a command (default: 5s)',
    },
    ...connectionOptions,
    'curve-allowed-keys-file': {
      value: 'FILE',
      help: 'public keys of allowed dispatchers, one per line, for --bind (required with CURVE, except on this machine)',
    },
  },
  details: `Runs COMMAND once per distinct request, regardless of the number of subscribers. When the last subscriber leaves,
the command's process group receives SIGTERM, and SIGKILL after --timeout-kill.

  Params     TRUNKLINE_PARAMS holds the params as JSON ({} if there are none) and TRUNKLINE_CODE the service code.
             For a service with "serves": "commands", TRUNKLINE_EXECUTION holds the execution key.
             {name} in ARGS is replaced by that param, as a single argument and without a shell. Write {{name}}
             for a literal {name}. The request is rejected if a param is missing, or if it starts with "-" and
             could be read as an option. Such values are allowed after a "--" in ARGS. Subscribers choose the
             values, so put a directory before a file name: logs/{name} rejects ".." and stays inside logs,
             whereas {name} alone can name any file.
  Responses  Each line of standard output is one response. A JSON object is sent as a JSON body, with its scalar
             fields as attrs and its string fields "key" and "tag" as key and tag. Any other line is sent as text.
  End        When the command has exited and closed its output, the stream ends with EXITED and the exit code
             (128 + the signal number after a signal). An oversized line ends the stream with MESSAGE_TOO_LARGE.

A slow dispatcher applies backpressure to the command's output, so no line is dropped. Standard error is inherited.
Commands stop when this process exits. After a SIGKILL, a /bin/sh watchdog in a separate process group stops them.
Processes that leave their process group are not tracked.
If several processes provide the same code, the send handler of the service chooses between them.

At SIGTERM or SIGINT, the provider takes no new requests, answers the running calls, and exits. --drain or a further
SIGINT ends that wait, and cuts off the calls with a warning.

Exit codes: 0 after SIGINT or SIGTERM, 1 session closed permanently by the dispatcher, 2 invalid command line.`,
  run,
};

async function run(input: Input): Promise<number> {
  const [command, ...args] = input.command;
  if (command === undefined) throw new Failure(Exit.USAGE, 'provide requires a command after --');
  const codes = codesOf(input.operands[0]!);
  const service = new CommandService({ command, args }, input.duration('timeout-kill') ?? DEFAULT_KILL);
  const killAll = () => service.launcher.killAll();
  process.on('exit', killAll);
  // npm can deliver SIGTERM twice, which must not end the drain.
  const ignore = () => {};
  process.on('SIGTERM', ignore);
  const abort = new AbortController();
  const off = onSignal(() => abort.abort());
  try {
    return await serve(input, codes, service, abort.signal);
  } finally {
    await service.launcher.close();
    process.off('exit', killAll).off('SIGTERM', ignore);
    off();
  }
}

function codesOf(text: string): Codes {
  const [first, last = first, more] = text.split('-');
  if (more !== undefined)
    throw new Failure(Exit.USAGE, `${JSON.stringify(text)} is not a valid range of service codes`);
  const [from, to] = [first!, last!].map((code) => integerOf('a service code', code, 1, 0xffff_ffff)) as [
    number,
    number,
  ];
  if (from > to) throw new Failure(Exit.USAGE, `the range ${text} ends before it starts`);
  return { from, to };
}

async function serve(input: Input, codes: Codes, service: CommandService, signal: AbortSignal): Promise<number> {
  const drainMs = input.duration('drain');
  const provider = await open(input, signal);
  if (provider === undefined) return Exit.OK;
  provider.on('error', (error) => printError(`${error.code}: ${error.message}`));
  const closed = new Promise<number>((resolve) => {
    signal.addEventListener('abort', () => resolve(Exit.OK));
    provider.on('state', (state) => {
      if (state === 'closed') resolve(Exit.FAILED);
      else stdout.line(`-- ${state}`);
    });
  });
  if (signal.aborted || provider.state === 'closed') {
    await provider.close();
    return signal.aborted ? Exit.OK : Exit.FAILED;
  }
  provider.provide(codes, service.handle);
  stdout.line(`-- providing ${input.operands[0]} at ${provider.address ?? provider.connection!.address}`);
  const exit = await closed;
  await stop(provider, drainMs);
  return exit;
}

function reportCutOff(calls: number, services: readonly number[]): void {
  const what = `${calls} running ${calls === 1 ? 'call' : 'calls'} of service ${services.join(', ')}`;
  printError(`cut off ${what}: the drain has ended too early`);
}

async function stop(provider: Provider, timeoutMs: number | undefined): Promise<void> {
  const close = () => void provider.close();
  process.once('SIGINT', close);
  await provider.stop(withCutOffListener({ timeoutMs }, reportCutOff));
  process.off('SIGINT', close);
}

/** Builds the options for `--bind`. In this mode, the connecting dispatcher must present the token. */
function bindOptions(input: Input, address: string): BindOptions {
  const pair = pairOf(input);
  const allowedKeys = allowedKeysOf(input);
  if (pair === undefined && allowedKeys !== undefined) {
    throw new Failure(Exit.USAGE, '--curve-allowed-keys-file requires --curve-secret-key-file');
  }
  const curve = pair === undefined ? {} : { curve: { ...pair, ...(allowedKeys === undefined ? {} : { allowedKeys }) } };
  const options = processOptions(input, 'provide');
  const keys = pair && { hasAllowlist: allowedKeys !== undefined };
  const missing = missingProtection(parseAddress(address, { listen: true }), Boolean(options.token), keys);
  if (missing !== undefined) {
    const remedy = missing === 'allowlist' ? '--curve-allowed-keys-file' : '--token or TRUNKLINE_TOKEN';
    throw new Failure(Exit.USAGE, `anyone on the network could connect to ${address}: set ${remedy}`);
  }
  return { ...options, ...curve };
}

/** Connects or binds the provider. Returns undefined if a signal arrives before the connection is established. */
async function open(input: Input, signal: AbortSignal): Promise<Provider | undefined> {
  const address = input.text('bind');
  const target = input.text('connect');
  if (address !== undefined && target !== undefined) {
    throw new Failure(Exit.USAGE, '--connect and --bind cannot be used together');
  }
  try {
    if (address !== undefined) return await bind(address, bindOptions(input, address));
    const options = connectOptions(input, 'provide');
    const onWaiting = ({ message }: { readonly message: string }) => printError(message);
    return await connect(addressesOf(input), {
      ...options,
      everywhere: input.flag('everywhere'),
      signal,
      onWaiting,
    });
  } catch (error) {
    if (error instanceof TrunklineError && signal.aborted) return undefined;
    throw error;
  }
}
