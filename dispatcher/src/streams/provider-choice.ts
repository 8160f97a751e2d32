// Applies a service's send handler to its connected providers.
import { guarded } from '../core/guarded.js';
import type { RequestView } from '../handlers/handlers.js';
import type { Provider } from '../providers/provider.js';
import type { Service } from './services.js';

/** The services whose send handler has been overruled. Each warns once. */
const overruled = new WeakSet<Service>();

/** Chooses the providers for a request. Unresponsive ones and those in `without` come last. */
export function chooseProviders(
  service: Service,
  request: RequestView,
  without?: readonly Provider[],
): readonly Provider[] {
  const { sendHandler, core, definition } = service;
  let up = service.candidates(request.code, without);
  if (up.length === 0 && without !== undefined) up = service.candidates(request.code);
  if (up.length > 1 && up.some(({ busy }) => busy) && up.some(({ busy }) => !busy)) up = up.filter(({ busy }) => !busy);
  const pins = sendHandler.pins === true;
  if (up.length === 0 || (up.length === 1 && !pins)) return up;
  const chosen = askSendHandler(service, request, up);
  if (chosen.length > 0) return chosen;
  if (pins) {
    const all = service.candidates(request.code);
    return all.length > up.length ? askSendHandler(service, request, all) : chosen;
  }
  if (!overruled.has(service)) {
    overruled.add(service);
    core.log.warn(
      { service: definition.name, code: request.code, handler: definition.sendHandler },
      'a send handler selected no provider, so the first one gets the request: give the handler "pins: true" to let requests wait',
    );
  }
  return up.slice(0, 1);
}

/** Returns those of the given providers that the send handler selects, which may be none. */
export function askSendHandler(
  { core, sendHandler, definition }: Service,
  request: RequestView,
  up: readonly Provider[],
): readonly Provider[] {
  const fallback = sendHandler.pins === true ? [] : up.slice(0, 1);
  const fail = (error: unknown) =>
    core.handlerFailed('send handler', error, {
      service: definition.name,
      code: request.code,
      handler: definition.sendHandler,
    });
  const chosen = guarded(() => sendHandler.choose(request, up), fallback, fail);
  if (Array.isArray(chosen)) return up.filter((provider) => chosen.includes(provider));
  if (sendHandler.pins === true) fail('choose must return an array, and cannot be async');
  return [];
}

/** Whether the request may go to the provider at all. */
export function isAllowed(service: Service, request: RequestView, provider: Provider): boolean {
  return service.sendHandler.pins !== true || askSendHandler(service, request, [provider]).length > 0;
}
