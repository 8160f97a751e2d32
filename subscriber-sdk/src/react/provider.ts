import { type Connection, type Lenient, type Log, TrunklineError } from '@trunkline/proto';
import type { ConnectOptions } from '@trunkline/proto/internal/browser';
import {
  createContext,
  createElement,
  type ReactElement,
  type ReactNode,
  useContext,
  useEffect,
  useInsertionEffect,
  useMemo,
  useReducer,
  useRef,
  useState,
  useSyncExternalStore,
} from 'react';
import type { Client } from '../client.js';
import { type LiveClient, logOf } from '../live-client.js';
import { ClientSource } from './client-source.js';
import { Login } from './login.js';
import { userOf } from './token-user.js';

type Optional<Options> = { readonly [Name in keyof Options]?: Options[Name] | undefined };

/**
 * Props of `TrunklineProvider`. A change of `address`, `client` or a string `token` replaces the connection. The other
 * options are read when the connection opens.
 */
export interface TrunklineProviderProps extends Optional<Omit<ConnectOptions, 'signal' | 'timeoutMs'>> {
  /** A WebSocket address, a path on the page's own server, or a list of these. Default: `/trunkline`. */
  readonly address?: string | readonly string[] | undefined;
  /** An existing client to use instead of connecting. The application closes it. */
  readonly client?: Client | undefined;
  /**
   * Called when the connection fails, such as for an invalid address or a rejected token, and when the token function
   * fails. Default: the error is logged.
   */
  readonly onError?: ((error: TrunklineError) => void) | undefined;
  /** The claim that identifies a JWT's user, as in `access.jwt.user`. It may be an integer. Default: a string `sub`. */
  readonly userClaim?: string | undefined;
  /** The components that can use the hooks. */
  readonly children?: ReactNode;
}

/** The props as the component accepts them. */
export type GivenProps = Lenient<Omit<TrunklineProviderProps, 'children'>> & Pick<TrunklineProviderProps, 'children'>;

const context = /* @__PURE__ */ createContext<ClientSource | undefined>(undefined);

export function useClientSource(): ClientSource {
  const source = useContext(context);
  if (source === undefined)
    throw new TrunklineError('STATE_INVALID', 'a Trunkline hook needs a <TrunklineProvider> above it');
  return source;
}

/** Returns a reference to the value of the latest committed render. */
export function useLatest<Value>(value: Value): { readonly current: Value } {
  const latest = useRef(value);
  // Insertion effects run before the other effects of all components.
  useInsertionEffect(() => {
    latest.current = value;
  });
  return latest;
}

/** Returns a number for the dependencies of a memo, and the function that changes it. */
export const useCounter = (): [number, () => void] => useReducer((count: number) => count + 1, 0);

/**
 * Counts the clients that have closed because of another user. Like the hooks, it is an external store, so the next
 * login begins in the first render that would show their end.
 */
class UserChanges {
  private count = 0;
  private last: LiveClient | undefined = undefined;
  private listener: (() => void) | undefined = undefined;

  check(client: LiveClient): void {
    if (!client.connection.hasUserChanged || client === this.last) return;
    this.last = client;
    this.count++;
    this.listener?.();
  }

  readonly subscribe = (listener: () => void): (() => void) => {
    this.listener = listener;
    return () => {
      this.listener = undefined;
    };
  };

  readonly read = (): number => this.count;
}

/** What differs between the entry points. */
interface Platform {
  openConnection(address: string | readonly string[], options: Lenient<ConnectOptions>): Connection;
  readonly consoleLog: Log;
  readonly Client: typeof LiveClient;
}

type Latest = { readonly current: GivenProps };

export function useProvider(props: GivenProps, platform: Platform): ReactElement {
  const { client, token, onError, children } = props;
  const latest = useLatest(props);
  const [attempt, reconnect] = useCounter();
  const [userChanges] = useState(() => new UserChanges());
  const changes = useSyncExternalStore(userChanges.subscribe, userChanges.read, userChanges.read);
  const login = useLogin(props, latest, { reconnect, changes, defaultLog: platform.consoleLog });
  const source = useMemo(
    () => new ClientSource(login, () => clientOf(latest, login, platform), client ? undefined : reconnect),
    [login, typeof token === 'string' && token, attempt],
  );
  useEffect(() => {
    const [opened, release] = source.take();
    if (opened instanceof TrunklineError) return release;
    userChanges.check(opened);
    const unlistenState = opened.on('state', () => userChanges.check(opened));
    const report = (error: TrunklineError) => {
      // An application may log its user out at UNAUTHENTICATED, although the next client is about to connect.
      const isReplaced = !client && opened.connection.hasUserChanged && error === opened.connection.closedBy;
      if (isReplaced) logOf(opened).warn({ code: error.code }, error.message);
      else latest.current.onError?.(error);
    };
    const unlistenError = onError === undefined ? undefined : opened.on('error', report);
    return () => {
      unlistenState();
      unlistenError?.();
      release();
    };
  }, [source, onError === undefined]);
  return createElement(context.Provider, { value: source }, children);
}

function useLogin(
  { address, client, token, userClaim }: GivenProps,
  latest: Latest,
  { reconnect, changes, defaultLog }: { reconnect(): void; changes: number; defaultLog: Log },
): Login {
  const hasHadUser = useRef(false);
  const hasWarned = useRef(false);
  const [count, replace] = useCounter();
  const user = typeof token === 'string' ? userOf(token, userClaim) : typeof token === 'function';
  const identity = JSON.stringify([address, userClaim, user]);
  const login = useMemo(() => {
    const newestToken = () => {
      const { token: newest } = latest.current;
      return typeof newest === 'function' ? newest() : (newest ?? '');
    };
    const report = (error: TrunklineError) => {
      const { onError, log = defaultLog } = latest.current;
      if (onError !== undefined) onError(error);
      else log.error({ code: error.code, error: error.message }, 'cannot get a token');
    };
    const warnOnce = (text: string) => {
      if (!hasWarned.current) (latest.current.log ?? defaultLog).warn({ claim: userClaim ?? 'sub' }, text);
      hasWarned.current = true;
    };
    const firstToken = typeof token === 'string' ? token : '';
    const owner = { token: newestToken, firstToken, userClaim, replace, reconnect, report, warnOnce };
    return new Login(hasHadUser.current, owner);
  }, [identity, client, count, changes]);
  useInsertionEffect(() => {
    if (token || client) hasHadUser.current = true;
  }, [login]);
  // After an update during a render, React repeats the render before it reaches the children.
  if (typeof token === 'function' && login.isOver(token)) replace();
  if (typeof token === 'string' && login.changesReportedUser(token)) replace();
  useEffect(() => login.mount(), [login]);
  useEffect(() => login.rendered());
  return login;
}

function clientOf(latest: Latest, login: Login, platform: Platform): LiveClient {
  const { address = '/trunkline', client, children: _, userClaim: _claim, onError, ...given } = latest.current;
  const { token, onWaiting, log = platform.consoleLog } = given;
  try {
    if (client !== undefined) {
      if (latest.current.address === undefined && Object.values(given).every((value) => value === undefined))
        return client;
      throw new TrunklineError(
        'OPTION_INVALID',
        'a TrunklineProvider with a client takes no address or connection options',
      );
    }
    const options = {
      ...given,
      token: typeof token === 'function' ? login.fetchToken : (token ?? undefined),
    } as ConnectOptions;
    const connection = platform.openConnection(address, options);
    connection.checkUser = login.checkUser;
    const created = new platform.Client(connection, { log });
    created.on('state', (state) => {
      if (state === 'connected') login.connected();
      else if (state === 'closed') login.closed(created);
    });
    login.opened(created);
    if (onWaiting !== undefined) created.on('waiting', (waiting) => latest.current.onWaiting?.(waiting));
    return created;
  } catch (error) {
    if (onError !== undefined && error instanceof TrunklineError) onError(error);
    else log.error({ error: String(error) }, 'cannot connect');
    throw error;
  }
}
