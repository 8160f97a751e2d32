import { closest } from './closest.js';
import type { Log } from './ports.js';

/** Maximum number of unknown option names to warn about per logger, which limits memory use. */
const MAX_NAMES = 100;

/**
 * Warns about unknown options, which are usually typos, once per name and logger. Unknown options are not errors, so
 * existing applications keep working.
 * @internal
 */
export class KnownOptions<Options extends object> {
  private readonly names: ReadonlySet<string>;
  private readonly warned = new WeakMap<Log, Set<string>>();

  /** @param known An object with one key per valid option. The compiler reports an error if a key is missing. */
  constructor(
    private readonly method: string,
    known: Readonly<Record<keyof Options, true>>,
  ) {
    this.names = new Set(Object.keys(known));
  }

  /** Logs a warning for each unknown option. The caller must reject `options` that is not an object. */
  check(options: Options, log: Log): void {
    for (const name in options) if (!this.names.has(name)) this.warn(name, log);
  }

  private warn(name: string, log: Log): void {
    let warned = this.warned.get(log);
    if (warned === undefined) {
      warned = new Set();
      this.warned.set(log, warned);
    }
    if (warned.has(name) || warned.size >= MAX_NAMES) return;
    warned.add(name);
    const guess = closest(name, this.names);
    const hint = guess === undefined ? '' : `; did you mean ${guess}?`;
    log.warn({ method: this.method }, `unknown option ${name}${hint}`);
  }
}
