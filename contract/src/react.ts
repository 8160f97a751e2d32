'use client';
import type { Lenient } from '@trunkline/proto';
import type { Client } from '@trunkline/subscriber/core';
import { useCheckedCommand, useLiveClient, useLiveProvider } from '@trunkline/subscriber/internal/react';
import * as hooks from '@trunkline/subscriber/react';
import type { ReactElement } from 'react';
import { ContractCaller, type ContractMessage, type Reader, readers, withTimeout } from './caller.js';
import type { ContractClient } from './client.js';
import { type BodyOf, codeOf, type MayOmit, type ParamsAnd, type ParamsOf, type Service } from './service.js';
import { parse } from './validation.js';

export { isOutcomeUnknown, TrunklineError } from '@trunkline/proto/errors';
export { keepPreviousData } from '@trunkline/subscriber/react';
export type { ContractCaller } from './caller.js';
export { ValidationError } from './validation.js';

/** The options of a plain hook, without `decode`, because the definition gives the type. */
type OptionsOf<Hook extends (...args: never[]) => unknown> = Omit<NonNullable<Parameters<Hook>[2]>, 'decode'>;

type ProviderProps = Omit<Parameters<typeof hooks.TrunklineProvider>[0], 'client'> & {
  /** The result of `connect`, of a contract or plain, to use instead of connecting. The application closes it. */
  readonly client?: ContractClient | Client | undefined;
};

/** Gives the hooks below it one shared connection, which opens after the component has mounted. */
export function TrunklineProvider({ client, ...props }: ProviderProps): ReactElement {
  const plain = (client && readers.get(client)) ?? client;
  return useLiveProvider({ ...props, client: plain as Client | undefined });
}

/** Returns the latest response of a `value`, and renders the component again when it changes. */
export function useValue<S extends Service<'value'>>(
  service: S,
  ...rest: ParamsAnd<S, OptionsOf<typeof hooks.useValue<BodyOf<S>>>>
): hooks.UseValueResult<BodyOf<S>>;
export function useValue(service: Service, params?: unknown, options?: object): hooks.UseValueResult {
  return hooks.useValue(codeOf(service, 'useValue', ['value']), params, options);
}

/** Returns the rows of a `table`, and renders the component again when they change. */
export function useTable<S extends Service<'table'>>(
  service: S,
  ...rest: ParamsAnd<S, OptionsOf<typeof hooks.useTable<BodyOf<S>>>>
): hooks.UseTableResult<BodyOf<S>>;
export function useTable(service: Service, params?: unknown, options?: object): hooks.UseTableResult {
  return hooks.useTable(codeOf(service, 'useTable', ['table']), params, options);
}

/** Returns the answer to a `call`. The default timeout follows from the call's deadline. */
export function useCall<S extends Service<'call'>>(
  service: S,
  ...rest: ParamsAnd<S, OptionsOf<typeof hooks.useCall<BodyOf<S>>>>
): hooks.UseCallResult<BodyOf<S>>;
export function useCall(service: Service, params?: unknown, options: object = {}): hooks.UseCallResult {
  return hooks.useCall(codeOf(service, 'useCall', ['call']), params, withTimeout(service, options));
}

/**
 * Returns the function that checks params and sends a `command`, and the state of its attempts. The default timeout
 * follows from the command's `maxWait` and deadline.
 */
export function useCommand<S extends Service<'command'>>(
  service: S,
  options: Lenient<Omit<hooks.UseCommandOptions, 'decode'>> = {},
): hooks.UseCommandResult<BodyOf<S>, ParamsOf<S>> {
  const code = codeOf(service, 'useCommand', ['command']);
  const check = (params: unknown) => parse(service, 'params', params);
  return useCheckedCommand(code, withTimeout(service, options), { absent: {}, check });
}

/** Calls a handler once for each event of an `events` or `push` service, in order. */
export function useEvents<S extends Service<'events' | 'push'>>(
  service: S,
  params: ParamsOf<S> | (MayOmit<ParamsOf<S>> extends true ? undefined : never),
  onEvent: (event: BodyOf<S>, message: ContractMessage<BodyOf<S>>) => unknown,
  options?: Lenient<Omit<hooks.UseEventsOptions, 'decode'>>,
): hooks.UseEventsResult {
  return hooks.useEvents(codeOf(service, 'useEvents', ['events', 'push']), params, onEvent, options);
}

const callers = new WeakMap<Reader, ContractCaller>();

/** Returns the provider's client, for `request` and `command`. It is undefined until the component has mounted. */
export function useClient(): ContractCaller | undefined {
  const client = useLiveClient();
  if (client !== undefined && !callers.has(client)) callers.set(client, new ContractCaller(client));
  return client && callers.get(client);
}
