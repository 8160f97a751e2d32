import type { Settings } from './settings.js';

/** Runs an event callback, and counts and logs any exception. */
export function guarded(settings: Settings, action: () => void): void {
  try {
    action();
  } catch (error) {
    receiverFailed(settings, error);
  }
}

export function receiverFailed(settings: Settings, error: unknown, what = 'a transport callback threw'): void {
  settings.counters.faults++;
  settings.log.error({ err: error }, what);
}
