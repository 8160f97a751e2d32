import type { Lenient, TrunklineError, ValidationIssue } from '@trunkline/proto';
import type { Message } from '../message.js';
import type { SubscribeOptions, TableOptions } from '../options.js';
import type { GapEvent } from '../subscriptions/subscription.js';
import type { TableStatus } from '../table.js';

/** What a hook shows until its subscription has loaded. `Given` is the form in which it accepts its `Data`. */
export interface EarlyData<Data, Given> {
  /**
   * Data to start from, such as what the server has rendered. It is `stale` until the subscription has loaded, and is
   * ignored for other params, and once the provider component has had another user.
   */
  readonly initialData?: Given | (() => Given | undefined) | undefined;
  /**
   * Data to show, as `stale`, while the hook has no other. A function receives the data of the previous params, so
   * `keepPreviousData` keeps that on the page.
   */
  readonly placeholderData?: Given | ((previous: Data | undefined) => Given | undefined) | undefined;
}

/** The options of `useTable` that describe its subscription. They can also be passed to `useValue`. */
export interface UseTableOptions<Value = unknown> extends Omit<TableOptions<Value>, 'signal'> {
  /** Whether to subscribe. While it is false, the hook is `loading` or shows its initial data. Default: true. */
  readonly enabled?: boolean;
}

/** The options of `useValue` that describe its subscription. */
export type UseValueOptions<Value = unknown> = Omit<UseTableOptions<Value>, 'maxKeys'>;

export type GivenRows<Value> = ReadonlyMap<string, Value> | readonly (readonly [key: string, value: Value])[];

export type TableHookOptions<Value> = Lenient<UseTableOptions<Value>> &
  EarlyData<ReadonlyMap<string, NoInfer<Value>>, GivenRows<NoInfer<Value>>>;

export type ValueHookOptions<Value> = Lenient<UseValueOptions<Value>> & EarlyData<NoInfer<Value>, NoInfer<Value>>;

export interface HookState {
  /** Whether the data is current. */
  readonly status: TableStatus;
  /** Human-readable reason why the status is not `live`. May be empty. */
  readonly reason: string;
  /** The failure that ended the subscription. */
  readonly error: TrunklineError | undefined;
}

/** The data and status of `useTable`. */
export interface TableState<Value = unknown> extends HookState {
  /** The latest value of each key. Every change creates a new map, in which the unchanged values keep their identity. */
  readonly rows: ReadonlyMap<string, Value>;
}

/** The data and status of `useValue`. */
export interface ValueState<Value = unknown> extends HookState {
  /** The latest value. Undefined before the first response, and after a tombstone for the value's key. */
  readonly value: Value | undefined;
}

interface HookControls {
  /** Whether the data comes from `placeholderData`. */
  readonly isPlaceholderData: boolean;
  /**
   * Subscribes or requests again, and reconnects if the connection has failed. The data stays, as `stale`, until the new
   * data has loaded. The function never changes its identity.
   */
  readonly refetch: () => void;
}

/** The result of `useTable`. */
export interface UseTableResult<Value = unknown> extends TableState<Value>, HookControls {}

/** The result of `useValue`. */
export interface UseValueResult<Value = unknown> extends ValueState<Value>, HookControls {}

/** The options of `useCall` that describe its request. */
export interface UseCallOptions<Value = unknown> {
  /** Whether to call. While it is false, the hook is `loading` or shows its initial data. Default: true. */
  readonly enabled?: boolean;
  /** Timeout for the answer, in milliseconds. A change applies to the next call. Default: 30,000. */
  readonly timeoutMs?: number;
  /** A key that rejoins a run, as for `request`. A change applies to the next call, and `refetch()` drops the key. */
  readonly execution?: string;
  /** Converts the answer to its value. Default: `message.json()`. */
  readonly decode?: (message: Message) => Value;
}

export type CallHookOptions<Value> = Lenient<UseCallOptions<Value>> & EarlyData<NoInfer<Value>, NoInfer<Value>>;

/** The result of `useCall`. Its status is `loading` or `stale` during a call, and then `ended`. */
export interface UseCallResult<Value = unknown> extends HookState, HookControls {
  /** The answer. It is never an earlier response, such as a progress message. */
  readonly value: Value | undefined;
  /**
   * Starts a new run, unless the service has `cache`, and reconnects if the connection has failed. The value stays, as
   * `stale`, until the answer arrives. The function never changes its identity.
   */
  readonly refetch: () => void;
}

/** The options of `useCommand`. A change applies to the next attempt. */
export interface UseCommandOptions<Value = unknown> {
  /** Timeout for the answer, in milliseconds. It should exceed `maxWait` plus `deadline`. Default: 30,000. */
  readonly timeoutMs?: number;
  /** Converts the answer to its value. Default: `message.json()`, or undefined for an empty answer. */
  readonly decode?: (message: Message) => Value;
}

interface CommandFields<Status, Value, Error> {
  /** `unknown` means that the command may have run, and `failed` that it has not started or its handler has thrown. */
  readonly status: Status;
  /** The answer, if the status is `done`. */
  readonly value: Value;
  /** The error, if the status is `failed` or `unknown`. */
  readonly error: Error;
  /** Why the params were refused. It is empty unless the code is PARAMS_INVALID or the handler has named fields. */
  readonly issues: readonly ValidationIssue[];
}

/** How an attempt of `useCommand` has ended. */
export type CommandResult<Value = unknown> =
  CommandFields<'done', Value, undefined> | CommandFields<'failed' | 'unknown', undefined, TrunklineError>;

export type CommandState<Value> = CommandResult<Value> | CommandFields<'idle' | 'pending', undefined, undefined>;

/** The result of `useCommand`. Its functions change their identity only with the user or the service. */
export type UseCommandResult<Value = unknown, Params = unknown> = CommandState<Value> & {
  /** Never rejects. Equal params join a pending attempt, or repeat the key of one whose outcome is unknown. */
  readonly run: (
    ...params: [Extract<undefined | Record<never, never>, Params>] extends [never]
      ? [params: Params]
      : [params?: Params]
  ) => Promise<CommandResult<Value>>;
  /** Forgets the result and the keys of unknown outcomes. Pending attempts continue. */
  readonly reset: () => void;
};

/** Handles one event. If it returns a promise, the next event waits for it. */
export type EventHandler<Value> = (event: Value, message: Message) => unknown;

/** The options of `useEvents`. */
export interface UseEventsOptions<Value = unknown> extends Pick<SubscribeOptions, 'filter' | 'overflow'> {
  /** Whether the hook begins with the retained events (`kept`, the default) or with the next one (`live`). */
  readonly start?: 'kept' | 'live';
  /** Whether to subscribe. While it is false, the hook keeps its position. Default: true. */
  readonly enabled?: boolean;
  /** Converts a message to its event. Default: `message.json()`. */
  readonly decode?: (message: Message) => Value;
  /** Called when events may have been lost. */
  readonly onGap?: ((gap: GapEvent) => unknown) | undefined;
}

export interface EventsState extends HookState {
  /** How often events may have been lost, for this user and these params. */
  readonly gaps: number;
}

/** The result of `useEvents`. */
export interface UseEventsResult extends EventsState {
  /**
   * Subscribes again after the last event, and reconnects if the connection has failed. An interrupted answer starts
   * over after a gap. The function never changes its identity.
   */
  readonly refetch: () => void;
}
