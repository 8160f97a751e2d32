import { TrunklineError } from '@trunkline/proto';
import { type LiveClient, logOf, renderBeforeCommands } from '../live-client.js';
import type { Table } from '../table.js';
import type { ClientSource } from './client-source.js';
import { cancelFrame, inNextFrame, runDue } from './frames.js';
import { Store } from './store.js';
import type { HookState } from './types.js';

export interface Shape<Value, Data> {
  /** Returns a copy of a table's contents in the form that the hook returns. */
  read(rows: ReadonlyMap<string, Value>): Data;
}

/** Data that a store shows until its table has loaded. */
export interface Early<Data> {
  readonly data: Data;
  readonly origin: 'own' | 'placeholder';
}

export interface View<Data> extends HookState {
  readonly data: Data;
  /** `own` data is, or once was, the complete answer to the hook's request. `partial` data is empty or incomplete. */
  readonly origin: Early<Data>['origin'] | 'partial';
}

export const isForbidden = ({ error }: Pick<HookState, 'error'>): boolean => error?.code === 'FORBIDDEN';

/** Returns the view of a table that has not loaded. An error removes a placeholder, but only FORBIDDEN the hook's own data. */
export function unloaded<Data>(state: HookState, early: Early<Data> | undefined, partial: () => Data): View<Data> {
  const hasEnded = state.status === 'ended';
  if (early === undefined || isForbidden(state) || (hasEnded && early.origin === 'placeholder'))
    return { ...state, data: partial(), origin: 'partial' };
  if (hasEnded) return { ...state, ...early };
  return { ...state, ...early, status: 'stale', reason: state.reason || 'waiting for the current state' };
}

/** Creates a store that follows a table, and changes at most once per frame. Without `open`, it never changes. */
export function tableStore<Value, Data>(
  source: ClientSource,
  open: ((client: LiveClient) => Table<Value>) | undefined,
  shape: Shape<Value, Data>,
  given: Early<Data> | undefined,
): Store<View<Data>> {
  const empty = shape.read(new Map());
  let early = given;
  const waiting = () => unloaded({ status: 'loading', reason: '', error: undefined }, early, () => empty);
  return new Store(waiting(), (publish) => {
    if (open === undefined) return waiting;
    const [client, release] = source.take();
    let table: Table<Value>;
    try {
      if (client instanceof TrunklineError) throw client;
      // Report why the client has closed, such as a rejected token.
      if (client.state === 'closed' && client.connection.closedBy !== undefined) throw client.connection.closedBy;
      renderBeforeCommands(client, runDue);
      table = open(client);
    } catch (thrown) {
      const error = thrown as TrunklineError;
      publish(unloaded({ status: 'ended', reason: error.message, error }, early, () => empty));
      return () => {
        release();
        return waiting();
      };
    }
    let data = empty;
    let hasChanged = true;
    let hasLoaded = false;
    const read = () => {
      if (hasChanged) data = shape.read(table);
      hasChanged = false;
      return data;
    };
    const show = () => {
      const state = { status: table.status, reason: table.reason, error: table.error };
      publish(hasLoaded ? { ...state, data: read(), origin: 'own' } : unloaded(state, early, read));
    };
    const changed = () => {
      const { status, error } = table;
      hasLoaded ||= status === 'ended' ? error === undefined && client.state !== 'closed' : status !== 'loading';
      if (isForbidden(table)) {
        hasLoaded = false;
        early = undefined;
      }
      inNextFrame(show);
    };
    const unlistenChange = table.on('change', () => {
      hasChanged = true;
      changed();
    });
    const unlistenStatus = table.on('status', changed);
    // The hook returns the error that ends the table. Others, such as an undecodable value, have no place in its result.
    table.on('error', (error) => {
      if (error !== table.error)
        logOf(client).error({ code: error.code, error: error.message }, 'a hook has lost data');
    });
    return () => {
      unlistenChange();
      unlistenStatus();
      cancelFrame(show);
      // A component that is shown again must not return to older data.
      if (hasLoaded && early !== undefined) early = { data: read(), origin: 'own' };
      void table.close();
      release();
      return waiting();
    };
  });
}

export function clientStore(source: ClientSource): Store<LiveClient | undefined> {
  return new Store<LiveClient | undefined>(undefined, (publish) => {
    const [client, release] = source.take();
    if (!(client instanceof TrunklineError)) publish(client);
    return () => void release();
  });
}
