// Applies a service's send handler to its connected providers.
import { guarded } from '../core/guarded.js';
import type { RequestView } from '../handlers/handlers.js';
import type { Provider } from '../providers/provider.js';
import type { Service } from './services.js';

const OVERRULED =
  'a send handler selected no provider, so the first one gets the request: give the handler "pins: true" to let requests wait';
const MIRRORED =
  'a send handler selected several providers, and any one of them is taken to have all the data: give the handler "joins: true" if each has a part, or else "joins: false"';

const warnings = new WeakMap<Service, Set<string>>();

function warnOnce(service: Service, { code }: RequestView, text: string): void {
  const logged = warnings.get(service) ?? new Set<string>();
  if (logged.has(text)) return;
  warnings.set(service, logged.add(text));
  const { name, sendHandler } = service.definition;
  service.core.log.warn({ service: name, code, handler: sendHandler }, text);
}

/** Chooses the providers for a request. Unresponsive ones and those in `without` come last. */
export function chooseProviders(
  service: Service,
  request: RequestView,
  without?: readonly Provider[],
): readonly Provider[] {
  const { sendHandler } = service;
  let up = service.candidates(request.code, without);
  if (up.length === 0 && without !== undefined) up = service.candidates(request.code);
  if (up.length > 1 && up.some(({ busy }) => busy) && up.some(({ busy }) => !busy)) up = up.filter(({ busy }) => !busy);
  const pins = sendHandler.pins === true;
  if (up.length === 0 || (up.length === 1 && !pins)) return up;
  const chosen = askSendHandler(service, request, up);
  if (chosen.length > 1 && sendHandler.joins === undefined) warnOnce(service, request, MIRRORED);
  if (chosen.length > 0) return chosen;
  if (pins) {
    const all = service.candidates(request.code);
    return all.length > up.length ? askSendHandler(service, request, all) : chosen;
  }
  warnOnce(service, request, OVERRULED);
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
