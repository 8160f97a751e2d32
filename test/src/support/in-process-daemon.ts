import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { Daemon } from '@trunkline/dispatcher';
import { silentLog } from '@trunkline/proto/internal';
import type { ConnectOptions } from '@trunkline/proto/internal/connect';
import { pino } from 'pino';
import { noteConsoleUrl } from './admin-token.js';
import './bundled-sources.js';
import { temporaryFolder, withShortDrain } from './cli-daemon.js';

export const quiet: Pick<ConnectOptions, 'log'> = { log: silentLog };

/** A dispatcher in the test process, with real sockets and a configuration file. */
export class InProcessDaemon {
  /** Parsed log lines of the dispatcher. */
  readonly logged: Record<string, unknown>[];
  daemon!: Daemon;

  private constructor(
    readonly file: string,
    logged: Record<string, unknown>[],
  ) {
    this.logged = logged;
  }

  static start(t: TestContext, services: object[], more: object = {}): Promise<InProcessDaemon> {
    return InProcessDaemon.open(t, { listen: ['tcp://127.0.0.1:0'], ...more, services });
  }

  /** Starts a dispatcher with a complete configuration. The dispatcher and its folder are removed when the test ends. */
  static async open(t: TestContext, configuration: object): Promise<InProcessDaemon> {
    const local = new InProcessDaemon(join(temporaryFolder(t), 'trunkline.json'), []);
    local.write(configuration);
    await local.run();
    t.after(() => local.daemon.stop());
    return local;
  }

  /** Starts the dispatcher with the current contents of the configuration file. */
  async run(): Promise<void> {
    const log = pino({ base: null }, { write: (line: string) => void this.logged.push(JSON.parse(line)) });
    this.daemon = await Daemon.start({ file: this.file, log });
    noteConsoleUrl(this.daemon.consoleUrl);
  }

  get address(): string {
    return this.daemon.dispatcher.addresses[0]!;
  }

  get dispatcher() {
    return this.daemon.dispatcher;
  }

  write(content: object | string | Uint8Array): void {
    const plain = typeof content === 'string' || content instanceof Uint8Array;
    writeFileSync(this.file, plain ? content : JSON.stringify(withShortDrain(content)));
  }
}
