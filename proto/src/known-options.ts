import { closest } from './closest.js';
import { TrunklineError } from './errors.js';
import type { Log } from './ports.js';

/** Maximum number of unknown option names to warn about per logger, which limits memory use. */
const MAX_NAMES = 100;

/**
 * Warns about unknown options, which are usually typos, once per name and logger. Unknown options are not errors, so
 * existing applications keep working, unless ignoring one would leave a connection less secure than intended.
 * @internal
 */
export class KnownOptions<Options extends object> {
  private readonly names: ReadonlySet<string>;
  private readonly warned = new WeakMap<Log, Set<string>>();

  /**
   * @param known An object with one key per valid option. The compiler reports an error if a key is missing.
   * @param isCritical Whether an unknown name, or the valid name closest to it, is that of a security option.
   */
  constructor(
    private readonly method: string,
    known: Readonly<Record<keyof Options, unknown>>,
    private readonly isCritical?: (name: string) => boolean,
  ) {
    this.names = new Set(Object.keys(known));
  }

  /**
   * Logs a warning for each unknown option. The caller must reject `options` that is not an object.
   * @throws TrunklineError OPTION_INVALID for an unknown security option.
   */
  check(options: Partial<Record<keyof Options, unknown>>, log: Log): void {
    for (const name in options) if (!this.names.has(name)) this.unknown(name, options[name], log);
  }

  private unknown(name: string, value: unknown, log: Log): void {
    const { isCritical } = this;
    if (isCritical !== undefined && value !== undefined && value !== false) {
      if (isCritical(name) || isCritical(closest(name, this.names) ?? name)) {
        throw TrunklineError.ofCall('OPTION_INVALID', `${this.method} has no option ${name}${this.hint(name)}`);
      }
    }
    if (this.isNew(name, log)) log.warn({ method: this.method }, `unknown option ${name}${this.hint(name)}`);
  }

  /** Warns about a valid option that does nothing in this call. */
  ignored(name: keyof Options & string, why: string, log: Log): void {
    if (this.isNew(name, log)) log.warn({ method: this.method }, `the option ${name} has no effect ${why}`);
  }

  hasUnknown(options: Partial<Record<keyof Options, unknown>>): boolean {
    return Object.keys(options).some((name) => !this.names.has(name));
  }

  warnOnce(text: string, log: Log): void {
    if (this.isNew(text, log)) log.warn({ method: this.method }, text);
  }

  private isNew(name: string, log: Log): boolean {
    const warned = this.warned.get(log) ?? new Set();
    if (warned.has(name) || warned.size >= MAX_NAMES) return false;
    this.warned.set(log, warned.add(name));
    return true;
  }

  private hint(name: string): string {
    const guess = closest(name, this.names);
    return guess === undefined ? '' : `; did you mean ${guess}?`;
  }
}
