// The twin of `live.ts` for browsers and bundlers.
import { consoleLog, openConnection } from '@trunkline/proto/internal/browser';
import type { ReactElement } from 'react';
import { LiveClient } from '../live-client.js';
import { type GivenProps, useProvider } from './provider.js';

export { useLiveClient } from './hooks.js';
export { useCheckedCommand } from './use-command.js';

/** Renders a `TrunklineProvider` that creates a `LiveClient`. */
export function useLiveProvider(props: GivenProps): ReactElement {
  return useProvider(props, { openConnection, consoleLog, Client: LiveClient });
}
