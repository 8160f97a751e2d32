// The interface of the module that the `module` option of a source names. docs/source-modules.md describes it.

/** A request or WebSocket handshake. */
export interface SourceRequest {
  method: string;
  url: string;
  /** The headers, with lowercase names. */
  headers: Record<string, string>;
  body?: string | undefined;
}

/** One message for the streams of a topic. */
interface HookItem {
  readonly topic?: string | number;
  readonly key?: string | number;
  /** Any JSON value. */
  readonly body?: unknown;
  /** Makes the message a tombstone for `key`. In a feed, `false` marks the item as a row of a table with a snapshot. */
  readonly removed?: boolean;
}

/** Where the bytes for the hook `decode` come from. */
interface DecodeInfo {
  readonly contentType: string;
  readonly isBinary: boolean;
  /** The URL of an HTTP request, before the source's `query` and the hook `request` are applied. */
  readonly url?: string;
  /** Returns a header of an HTTP response, by its lowercase name. */
  readonly header?: (name: string) => string | null;
  /** The name of a server-sent event. */
  readonly event?: string;
}

/** The hooks of a source. Each is optional and replaces one stage. Only `request` can be async. */
export interface SourceHooks {
  /** Changes a request, for example to sign it. An HTTP request must stay within the source's origin. */
  request?(request: SourceRequest): Partial<SourceRequest> | undefined | Promise<Partial<SourceRequest> | undefined>;
  /**
   * Returns the JSON value of a response body or message, or undefined to skip a message. Returned bytes are read as
   * JSON text, whose numbers keep all their digits.
   */
  decode?(bytes: Uint8Array, info: DecodeInfo): unknown;
  /** Returns the message, or a list of the messages, that changes the topics of a WebSocket connection. */
  subscribe?(change: { readonly added: string[]; readonly removed: string[]; readonly all: string[] }): unknown;
  /** Returns the items in a response or message. */
  message?(value: never): HookItem | readonly HookItem[] | undefined;
}

/** What the default export of a source's module receives. It is called again for each connection. */
export interface SourceModuleContext {
  /** The `options` of the source. */
  readonly options: Readonly<Record<string, string>>;
  /** An object that outlives connections, for example for a cursor. */
  readonly state: Record<string, unknown>;
  /** Sends a request within the source's budget and pauses. A relative URL refers to the source's host. */
  fetch(
    url: string,
    init?: { readonly method?: string; readonly headers?: Readonly<Record<string, string>>; readonly body?: string },
  ): Promise<{ readonly status: number; header(name: string): string | null; text(): string; json(): unknown }>;
  /** Sends a string or JSON message on the WebSocket connection, at the pace of `sendEvery`. */
  send(message: unknown): void;
  /** Sends no request and opens no connection for this many milliseconds. */
  pause(ms: number): void;
  /** Ends the streams of a topic with `REFUSED`. */
  refuse(topic: string, message: string): void;
  /** Reports lost messages to the streams of a topic, or of all topics of the connection. */
  gap(topic?: string): void;
  /** Removes a value that was obtained at run time from logs and status reasons. */
  hide(secret: string): void;
}
