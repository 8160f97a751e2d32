// Application code can throw any value, including one whose conversion to a string throws in turn.
import type { Log } from './ports.js';

/** Like `String(thrown)`, but never throws. */
export function textOf(thrown: unknown): string {
  try {
    return String(thrown);
  } catch {
    return UNPRINTABLE;
  }
}

/** Returns the `message` of an error or similar object, or any other value as text. Never throws. */
export function messageOf(thrown: unknown): string {
  try {
    return String((thrown as Partial<Error> | undefined)?.message ?? thrown);
  } catch {
    return UNPRINTABLE;
  }
}

/** Like `messageOf`, followed by the error's cause, without which an error such as `fetch failed` says nothing. */
export function reasonOf(thrown: unknown): string {
  const message = messageOf(thrown);
  try {
    const cause = messageOf((thrown as Error).cause ?? '');
    return message.includes(cause) ? message : `${message}: ${cause}`;
  } catch {
    return message;
  }
}

const UNPRINTABLE = 'a value that cannot be converted to a string';

const guarded = new WeakMap<Log, Log>();

/** Wraps an application's logger, which may throw, or fail to format a thrown value among the fields. */
export function guardedLog(log: Log): Log {
  const known = guarded.get(log);
  if (known !== undefined) return known;
  const level = (name: 'debug' | 'info' | 'warn' | 'error') => (fields: object, message: string) => {
    try {
      log[name](fields, message);
    } catch {
      try {
        log[name](Object.fromEntries(Object.entries(fields).map(([key, value]) => [key, textOf(value)])), message);
      } catch {
        // There is nowhere else to report to.
      }
    }
  };
  const wrapper = { debug: level('debug'), info: level('info'), warn: level('warn'), error: level('error') };
  guarded.set(log, wrapper);
  return wrapper;
}
