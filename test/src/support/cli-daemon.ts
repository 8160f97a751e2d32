import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { type RunningCommand, trunkline } from './command.js';
import { freePort } from './process-system.js';

/** A `trunkline dispatcher` child process on a free port. */
export interface DaemonProcess {
  /** Listen address, which stays the same after a restart. */
  readonly address: string;
  /** Temporary folder that contains the configuration file. */
  readonly folder: string;
  readonly file: string;
  readonly process: RunningCommand;
  /** Rewrites the configuration file, in preparation for a reload. */
  configure(configuration: object): void;
  /** Sends SIGTERM and waits for the process to exit. */
  stop(): Promise<number | NodeJS.Signals>;
  /** Sends SIGKILL and waits for the process to exit. */
  kill(): Promise<number | NodeJS.Signals>;
  /** Restarts the dispatcher at the same address after `stop` or `kill`, optionally with a new configuration. */
  start(configuration?: object): Promise<void>;
}

export interface LogLine {
  readonly msg: string;
  readonly address?: string;
  readonly [field: string]: unknown;
}

/** Returns the parsed log lines that a dispatcher process has written so far. */
export function logOf({ err }: RunningCommand): LogLine[] {
  return err
    .split('\n')
    .filter((line) => line.startsWith('{') && line.endsWith('}'))
    .map((line) => JSON.parse(line) as LogLine);
}

/** A test that ends with work in progress would otherwise wait 20 seconds for its dispatcher to stop. */
export const withShortDrain = (configuration: object): object =>
  'drain' in configuration ? configuration : { ...configuration, drain: '5s' };

/** Creates a temporary folder that is removed when the test ends. */
export function temporaryFolder(context: TestContext, prefix = 'trunkline-'): string {
  const folder = mkdtempSync(join(tmpdir(), prefix));
  context.after(() => rmSync(folder, { recursive: true, force: true }));
  return folder;
}

/**
 * Starts a dispatcher process and waits until it listens. `listen` in the configuration is replaced with a free port.
 * The process is stopped when the test ends.
 */
export async function startDaemon(context: TestContext, configuration: object): Promise<DaemonProcess> {
  const folder = temporaryFolder(context);
  const file = join(folder, 'trunkline.json');
  let current = configuration;
  // An outgoing connection could take an ephemeral port during a restart.
  const address = `tcp://127.0.0.1:${await freePort()}`;
  let running: RunningCommand | undefined;

  const configure = (changed: object) => {
    current = changed;
    writeFileSync(file, JSON.stringify({ ...withShortDrain(current), listen: [address] }));
  };
  const start = async (changed = current): Promise<void> => {
    configure(changed);
    const daemon = trunkline(context, ['dispatcher', '--config', file]);
    running = daemon;
    const started = () => logOf(daemon).some(({ msg }) => msg === 'dispatcher started');
    await daemon.until(started, 'the dispatcher has started');
  };

  await start();
  return {
    address,
    folder,
    file,
    get process() {
      return running!;
    },
    configure,
    stop: () => running!.kill('SIGTERM'),
    kill: () => running!.kill('SIGKILL'),
    start,
  };
}
