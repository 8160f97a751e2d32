'use client';
import type { Lenient } from '@trunkline/proto';
import { consoleLog, openConnection } from '@trunkline/proto/internal/connect';
import type { ReactElement } from 'react';
import { Client } from '../client.js';
import { type TrunklineProviderProps, useProvider } from './provider.js';

export {
  type EventHooks,
  type Hooks,
  keepPreviousData,
  type TypedUseCall,
  typedHooks,
  typedUseCall,
  useCall,
  useClient,
  useEvents,
  useTable,
  useValue,
} from './hooks.js';
export type { TrunklineProviderProps } from './provider.js';
export type {
  CommandResult,
  TableState,
  UseCallOptions,
  UseCallResult,
  UseCommandOptions,
  UseCommandResult,
  UseEventsOptions,
  UseEventsResult,
  UseTableOptions,
  UseTableResult,
  UseValueOptions,
  UseValueResult,
  ValueState,
} from './types.js';
export { useCommand } from './use-command.js';

/** Gives the hooks below it one shared connection, which opens after the component has mounted. */
export function TrunklineProvider(
  props: Lenient<Omit<TrunklineProviderProps, 'children'>> & Pick<TrunklineProviderProps, 'children'>,
): ReactElement {
  return useProvider(props, { openConnection, consoleLog, Client });
}
