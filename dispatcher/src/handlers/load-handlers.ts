import { pathToFileURL } from 'node:url';
import { messageOf, TrunklineError } from '@trunkline/proto/internal';
import type { Configuration, ModuleReference } from '../routing/configuration.js';
import type { Handlers } from './handlers.js';

/**
 * Loads the handler modules listed in the configuration. Each module's default export is a factory that takes the
 * module options and returns the handler or a promise of the handler.
 * @throws TrunklineError CONFIG_INVALID with the name of the module that failed to load.
 */
export async function loadHandlers({ modules }: Configuration): Promise<Handlers> {
  return {
    send: await loadAll(modules.sendHandlers, (each) => each.name, 'choose'),
    return: await loadAll(modules.returnHandlers, (each) => each.name, 'open'),
    probe: await loadAll(modules.onProbe, (each) => each.name, 'onProbe'),
    application: await loadAll(modules.messageTypes, (each) => each.type, 'onMessage'),
  };
}

async function loadAll<R extends ModuleReference, K, H>(
  references: readonly R[],
  key: (reference: R) => K,
  method: keyof H & string,
): Promise<ReadonlyMap<K, H>> {
  const handlers = new Map<K, H>();
  for (const reference of references) handlers.set(key(reference), await loadOne<H>(reference, method));
  return handlers;
}

async function loadOne<H>({ name, path, options }: ModuleReference, method: keyof H & string): Promise<H> {
  try {
    const module = (await import(pathToFileURL(path).href)) as { default?: (options: unknown) => H | Promise<H> };
    if (typeof module.default !== 'function') throw new Error('its default export is not a function');
    const handler = await module.default(options);
    if (typeof handler?.[method] !== 'function')
      throw new Error(`the handler returned by its default export has no method ${method}`);
    return handler;
  } catch (cause) {
    const reason = messageOf(cause);
    throw new TrunklineError('CONFIG_INVALID', `module ${name} (${path}): ${reason}`, { cause });
  }
}
