import type { Log } from '@trunkline/proto';
import { createNodeTimers, systemClock } from '@trunkline/proto/internal/node';
import { MIN_SECRET, withoutSecrets } from '../definitions.js';
import type { SourceContext } from './source.js';

/** Maximum number of secrets from run time that are remembered. Older ones belong to tokens that have expired. */
const MAX_OBTAINED = 500;

/** @param secrets Returns the secrets of the current configuration. */
export function createContext(log: Log, secrets: () => readonly string[]): SourceContext {
  const obtained = new Map<string, string[]>();
  return {
    clock: systemClock,
    timers: createNodeTimers(),
    log,
    redact: (text) => withoutSecrets(withoutSecrets(text, [...obtained.values()].flat()), secrets()),
    hide(secret, slot = secret) {
      if (typeof secret !== 'string' || secret.length < MIN_SECRET) return;
      obtained.delete(slot);
      obtained.set(slot, [secret, encodeURIComponent(secret.toWellFormed())]);
      if (obtained.size > MAX_OBTAINED) obtained.delete(obtained.keys().next().value!);
    },
  };
}
