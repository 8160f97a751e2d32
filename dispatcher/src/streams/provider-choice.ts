// Applies a service's send handler to its connected providers.
import { guarded } from '../core/guarded.js';
import type { RequestView } from '../handlers/handlers.js';
import type { Provider } from '../providers/provider.js';
import type { Service } from './services.js';

const OVERRULED =
  'a send handler selected no provider, so the first one gets the request: if providers have different data, give them different service codes';
const MIRRORED =
  'a send handler selected several providers, and any one of them is taken to have all the data: give the handler "joins: true" if each has a part, or else "joins: false"';

const warnings = new WeakMap<Service, Set<string>>();

export function warnOnce(service: Service, { code }: Pick<RequestView, 'code'>, text: string, fields?: object): void {
  const logged = warnings.get(service) ?? new Set<string>();
  if (logged.has(text)) return;
  warnings.set(service, logged.add(text));
  const { name, sendHandler } = service.definition;
  service.core.log.warn({ service: name, code, handler: sendHandler, ...fields }, text);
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
  if (up.length <= 1) return up;
  const chosen = askSendHandler(service, request, up);
  if (chosen.length > 1 && sendHandler.joins === undefined) warnOnce(service, request, MIRRORED);
  if (chosen.length > 0) return chosen;
  warnOnce(service, request, OVERRULED);
  return up.slice(0, 1);
}

/** Returns those of the given providers that the send handler selects, which may be none. */
export function askSendHandler(
  { core, sendHandler, definition }: Service,
  request: RequestView,
  up: readonly Provider[],
): readonly Provider[] {
  const fail = (error: unknown) =>
    core.handlerFailed('send handler', error, {
      service: definition.name,
      code: request.code,
      handler: definition.sendHandler,
    });
  const chosen = guarded(() => sendHandler.choose(request, up), up.slice(0, 1), fail);
  return Array.isArray(chosen) ? up.filter((provider) => chosen.includes(provider)) : [];
}
