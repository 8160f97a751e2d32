/**
 * Interfaces for send handlers, return handlers, `onProbe` modules and application message handlers. The built-in
 * handlers use only these interfaces. A custom module's default export is a factory that returns one such handler.
 */

/** The request for which a send handler selects providers. */
export interface RequestView {
  readonly code: number;
  /** The raw params, as a string with one character (U+0000..U+00FF) per byte. */
  readonly params: string;
}

/** An available provider that serves the requested service code. */
export interface ProviderView {
  /** Address of a static provider, or the self-reported name of a dynamic provider. */
  readonly label: string;
  /**
   * Provider ID. A provider listed in the configuration keeps its ID across restarts. Any other provider gets a new ID
   * for each session.
   */
  readonly id: string;
  /** Number of streams that the provider currently serves. */
  readonly load: number;
}

/** Selects the providers that receive a request. */
export interface SendHandler {
  /**
   * Selects the providers for a request from the available ones in `up`, which is never empty. Providers listed in the
   * configuration are in that order, and others are in the order in which they registered.
   */
  choose(request: RequestView, up: readonly ProviderView[]): readonly ProviderView[];
  /**
   * Whether each selected provider has only a part of the data. `choose` is then called again for existing streams when
   * another provider becomes available.
   */
  readonly joins?: boolean;
}

/**
 * A subscriber in a lane. A lane consists of the subscribers of one stream that have the same filter and return handler
 * options.
 */
export interface LaneMember {
  /** Sends `count` consecutive messages to the subscriber. The buffer must not be modified afterwards. */
  send(buffer: Uint8Array, start: number, end: number, count: number): void;
  /** Bytes sent to or queued for the subscriber's session that the subscriber has not yet consumed. */
  readonly load: number;
}

export interface LaneView {
  readonly members: readonly LaneMember[];
  /** Returns the time of a monotonic clock, in milliseconds. */
  now(): number;
  /**
   * Schedules a call to the handler's `onTimer` after `delay` milliseconds. There is only one timer, so a second call
   * replaces the first. The delay is clamped to the range from 0 to 24.8 days.
   * @throws TrunklineError OPTION_INVALID if `delay` is NaN.
   */
  wake(delay: number): void;
}

/** The subscription options that are passed to a return handler. */
export interface ReturnOptions {
  readonly group: string;
  /** Maximum rate, in messages per second per key. */
  readonly rate: number;
}

/** Delivers responses to one lane: the subscribers of a stream that have the same filter and delivery options. */
export interface LaneDelivery {
  /** Handles `count` consecutive responses. The buffer is never modified, so the handler may keep a reference to it. */
  deliver(buffer: Uint8Array, start: number, end: number, count: number): void;
  onTimer?(): void;
  /**
   * Delivers all responses that the handler is holding back. Called before the stream changes status, ends or restarts
   * with a new upstream subscription.
   */
  flush?(): void;
  /**
   * Returns the lowest sequence number among the delayed responses, or 0 if there are none. Omit this method if the
   * handler never delays responses.
   */
  firstDelayed?(): number;
  /**
   * Whether a newer response supersedes an older one with the same key. If so, a subscriber that resumes after a
   * disconnect receives only the newest missed response per key, so it never sees values go backwards.
   */
  readonly replaces?: boolean;
}

/** Decides which subscribers receive each response from a provider, and when. */
export interface ReturnHandler {
  /** Validates the subscription options. Returns an error message, or undefined if the options are valid. */
  check?(options: ReturnOptions): string | undefined;
  open(lane: LaneView, options: ReturnOptions): LaneDelivery;
  /**
   * Whether every new subscriber receives the stream's retained responses. If false, only the first
   * of the subscribers with the same filter and options does. Defaults to true.
   */
  readonly snapshots?: boolean;
}

/** Receives notifications of the probes sent to providers and of their replies. */
export interface ProbeListener {
  onProbe(probe: { code: number; provider: string; params: string; reply: boolean }): void;
}

/** An application-defined message, with a type from 128 to 255. */
export interface ApplicationMessage {
  readonly type: number;
  readonly code: number;
  readonly line: number;
  /** The complete message, including its header. */
  readonly bytes: Uint8Array;
  readonly body: Uint8Array;
  /** Name of the session that sent the message. */
  readonly from: string;
}

export interface ApplicationContext {
  /**
   * Replies to the sender, copying the service code and line ID from the received message's header. Returns false if
   * the sender has disconnected or has granted too little flow control credit.
   * @throws TrunklineError OPTION_INVALID if `type` is not from 128 to 255.
   */
  reply(type: number, body: Uint8Array): boolean;
  /**
   * Forwards the message to the providers that the service's send handler selects. Returns the number of providers that
   * had enough flow control credit to receive the message.
   */
  forward(): number;
}

export interface ApplicationHandler {
  onMessage(message: ApplicationMessage, context: ApplicationContext): void;
}

/** Handlers, keyed by the names used in the configuration. */
export interface Handlers {
  readonly send: ReadonlyMap<string, SendHandler>;
  readonly return: ReadonlyMap<string, ReturnHandler>;
  readonly probe: ReadonlyMap<string, ProbeListener>;
  readonly application: ReadonlyMap<number, ApplicationHandler>;
}
