import type { SourcesDefinition } from '@trunkline/dispatcher/internal';
import type { SourceRunner } from '@trunkline/dispatcher/internal/sources';
import { connect } from '@trunkline/publisher';
import { addressesOf, connectionOptions, connectOptions } from '../client.js';
import type { Command, Input } from '../command.js';
import { Exit, Failure } from '../exit.js';
import { stopWithNpx } from '../npx.js';
import { defaultFile } from './dispatcher.js';

export const sources: Command = {
  name: 'sources',
  summary: 'run the sources of a configuration file as a provider',
  operands: '[--config FILE]',
  count: { min: 0, max: 0 },
  options: {
    config: { value: 'FILE', help: 'configuration file (default: the one in the current directory)' },
    everywhere: { help: 'connect to all addresses at once (the nodes of one cluster)' },
    try: { value: 'SERVICE', help: 'make one request or connection for this service code or name, and show each step' },
    params: { value: 'JSON', help: 'with --try: the request params' },
    count: { value: 'N', help: 'with --try: stop a feed after N messages (default: 3)' },
    wait: { value: 'DURATION', help: 'with --try: stop after this time (default: 30s)' },
    ...connectionOptions,
  },
  details: `Provides every service of the file that has a "source", and ignores the dispatcher's own settings. Use it for
services with "providers": "dynamic", or to take the sources off the nodes of a cluster. If several of these commands
run, one is active per source and the others are on standby.

Logs JSON lines to standard error. SIGHUP reloads the file; an invalid file leaves the sources unchanged.

--try needs no dispatcher. It prints the request without its secrets, the response, what the pointers selected, and the
messages that subscribers would receive. For a source with a refresh token, it needs the file's "dataDirectory", and
runs only while no dispatcher uses that token.

Exit codes: 0 after SIGINT or SIGTERM, 1 failed trial or session closed permanently by the dispatcher, 2 invalid configuration.`,
  run,
};

async function run(input: Input): Promise<number> {
  const path = input.text('config') ?? defaultFile('sources requires --config FILE');
  if (input.flag('try')) return (await import('../source-trial.js')).runTrial(input, path);
  for (const name of ['params', 'count', 'wait'])
    if (input.flag(name)) throw new Failure(Exit.USAGE, `--${name} requires --try`);
  const { ConfigurationError, createLog, formatChecks, SourcesFile } = await import('@trunkline/dispatcher/internal');
  const { SerialQueue, SourceRunner } = await import('@trunkline/dispatcher/internal/sources');
  const { log, output } = createLog();
  let definition: SourcesDefinition | undefined;
  let runner: SourceRunner | undefined;
  const onInvalid = ({ message }: Error) =>
    log.error({ error: message }, 'reload: refused, keeping the previous configuration');
  const file = new SourcesFile(path, {
    onChange(changed, level) {
      definition = changed;
      log.level = level;
      runner?.update(changed);
    },
    onInvalid,
    onWarning: (fields, message) => log.warn(fields, message),
  });
  const stopping = new AbortController();
  const { signal } = stopping;
  const reloads = new SerialQueue();
  const reload = () => {
    void reloads.run(() => file.read().then(() => log.info({}, 'reload: applied'), onInvalid));
  };
  process.on('SIGHUP', reload);
  for (const name of ['SIGINT', 'SIGTERM']) process.once(name, () => stopping.abort());
  stopWithNpx();
  try {
    await file.read();
    const options = { ...connectOptions(input, 'sources'), everywhere: input.flag('everywhere'), signal, log };
    const provider = await connect(addressesOf(input), options);
    runner = new SourceRunner(provider, log);
    runner.update(definition!);
    log.info({ file: path, services: definition!.services.length, pid: process.pid }, 'sources started');
    return await new Promise<number>((resolve) => {
      if (signal.aborted) resolve(Exit.OK);
      signal.addEventListener('abort', () => resolve(Exit.OK));
      provider.on('state', (state) => (state === 'closed' ? resolve(Exit.FAILED) : log.info({}, state)));
    });
  } catch (error) {
    if (signal.aborted) return Exit.OK;
    if (!(error instanceof ConfigurationError)) throw error;
    process.stderr.write(`${formatChecks([{ file: path, problems: error.problems }]).join('\n')}\n`);
    throw new Failure(Exit.USAGE, '');
  } finally {
    const started = runner;
    runner = undefined;
    file.close();
    await started?.close();
    await output.end();
  }
}
