// Selects the data that a hook shows until a new subscription has loaded.
import { isSameValue } from '../same-value.js';
import type { Login } from './login.js';
import type { Store } from './store.js';
import { type Early, isForbidden, type View } from './stores.js';
import type { EarlyData } from './types.js';

interface Target {
  readonly login: Login;
  /** The code, params and options, in a form that can be compared. */
  readonly request: string;
}

interface Start<Data> extends Target {
  readonly early: Early<Data> | undefined;
  /** The latest data that the hook has had in this login. */
  readonly previous: Data | undefined;
  /** Whether `initialData` was left over from other params, or from before a loss of access. */
  readonly isInitialDataForeign: boolean;
}

/** One subscription of a hook. New params, a new connection and `refetch` each start another. */
export interface Run<Data> extends Start<Data> {
  readonly store: Store<View<Data>>;
}

/**
 * Decides how a run starts. It prefers the data that the last run had for the same request, then `initialData`, and
 * then `placeholderData`.
 * @param lastInitialData The option in the last render. If it has not changed with the params, it is not their data.
 */
export function startOf<Data, Given>(
  wanted: Target & EarlyData<Data, Given> & { readonly enabled: boolean },
  last: Run<Data> | undefined,
  lastInitialData: EarlyData<Data, Given>['initialData'],
  convert: (given: Given) => Data,
): Start<Data> {
  const dataOf = (option: unknown, ...args: [] | [previous: Data | undefined]) => {
    const given = (typeof option === 'function' ? option(...args) : option) as Given | undefined;
    return given === undefined ? undefined : convert(given);
  };
  const { login, request, enabled } = wanted;
  const sameLogin = last?.login === login ? last : undefined;
  const view = sameLogin?.store.getSnapshot();
  const held = view?.origin === 'own' ? view : undefined;
  const wasForbidden = view !== undefined && isForbidden(view);
  const previous = held !== undefined || wasForbidden ? held?.data : sameLogin?.previous;

  const initial = login.followsUser ? undefined : dataOf(wanted.initialData);
  const isInitialDataForeign =
    last !== undefined &&
    (last.request !== request || last.isInitialDataForeign || wasForbidden) &&
    isSameValue(comparable(initial), comparable(dataOf(lastInitialData)));

  const early = (): Early<Data> | undefined => {
    if (held !== undefined && enabled && last?.request === request) return { data: held.data, origin: 'own' };
    if (initial !== undefined && !isInitialDataForeign) return { data: initial, origin: 'own' };
    const data = dataOf(wanted.placeholderData, previous);
    return data === undefined ? undefined : { data, origin: 'placeholder' };
  };
  return { login, request, previous, isInitialDataForeign, early: early() };
}

const comparable = (data: unknown) => (data instanceof Map ? [...data] : data);
