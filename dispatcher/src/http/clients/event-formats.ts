import { DataMessage, Flag, OFFSET, readU32, readU53, TrunklineError } from '@trunkline/proto/internal';
import { messageJson, toJson } from '../json-lines/index.js';
import { chunkOf } from './event-socket.js';

/** Delay after which an `EventSource` reconnects, in ms. It must be well below `http.linger`. */
const RETRY_MS = 1000;

const lenientText = new TextDecoder('utf-8', { ignoreBOM: true });

/** A response, with the flags that its JSON form shows. */
export class StreamMessage extends DataMessage {
  get snapshot(): boolean {
    return (this.flags & Flag.SNAPSHOT) !== 0;
  }

  get removed(): boolean {
    return (this.flags & Flag.REMOVED) !== 0;
  }
}

/** An encoding of a stream. An event is `head` followed by the rest, so clients with different IDs can share the rest. */
export interface EventFormat {
  readonly name: string;
  readonly contentType: string;
  /** The start of the response body. */
  readonly opening: string;
  /** Bytes that keep an idle connection open, and that a parser ignores. */
  readonly keepAlive: string;
  /** Starts an event. An empty ID leaves the client's position unchanged. */
  head(id: string): string;
  /** @throws TrunklineError META_INVALID */
  message(message: StreamMessage): string;
  event(name: string, fields: object): string;
  /** Encodes a new position that no event carries. */
  position(id: string, sequence: number): string;
}

/** Every kind of line break continues the `data` field, so a body can never start another field. */
const dataOf = (text: string): string => `data: ${text.replace(/\r\n?|\n/g, '\ndata: ')}\n\n`;

/**
 * A blank line follows only a `data` field. An `EventSource` skips a block without data, but fetch-event-source and
 * httpx-sse report it as an empty message.
 */
const eventStream = {
  contentType: 'text/event-stream; charset=utf-8',
  opening: `retry: ${RETRY_MS}\n`,
  keepAlive: ':\n',
  head: (id: string) => (id === '' ? '' : `id: ${id}\n`),
  event: (name: string, fields: object) => `event: ${name}\n${dataOf(toJson(fields))}`,
  position: (id: string, sequence: number) => `id: ${id}\nevent: position\ndata: {"sequence":${sequence}}\n\n`,
};

export const SSE_BODY: EventFormat = {
  ...eventStream,
  name: 'body',
  message: (message) =>
    message.removed ? eventStream.event('removed', { key: message.key }) : dataOf(lenientText.decode(message.body)),
};

export const SSE_JSON: EventFormat = {
  ...eventStream,
  name: 'json',
  message: (message) => (message.removed ? 'event: removed\n' : '') + dataOf(messageJson(message)),
};

export const NDJSON: EventFormat = {
  name: 'ndjson',
  contentType: 'application/x-ndjson',
  opening: '',
  // A space becomes part of the next line, whereas an empty line would break clients that parse every line.
  keepAlive: ' ',
  head: (id) => (id === '' ? '{' : `{"id":"${id}",`),
  message: (message) => `${messageJson(message).slice(1)}\n`,
  event: (event, fields) => `${toJson({ event, ...fields }).slice(1)}\n`,
  position: () => '',
};

/** Encodes a response without its head. A response with undecodable metadata becomes a gap. */
function encodeResponse(format: EventFormat, batch: Uint8Array, at: number): string {
  const message = new StreamMessage(batch, at);
  try {
    return format.message(message);
  } catch (error) {
    if (!(error instanceof TrunklineError)) throw error;
    return format.event('gap', { count: 1, first: message.sequence, last: message.sequence, reason: 'metadata' });
  }
}

/** The responses of one stream in one format, each encoded once for all clients. */
export class EncodedEvents {
  /** By sequence number, which is negated for a snapshot response because its JSON form differs. */
  private readonly texts = new Map<number, string>();
  private readonly runs = new Map<number, { readonly length: number; readonly bytes: Buffer }>();

  constructor(private readonly format: EventFormat) {}

  /** Returns a response without its head. */
  text(batch: Uint8Array, at: number, sequence: number): string {
    const key = (batch[at + OFFSET.flags]! & Flag.SNAPSHOT) === 0 ? sequence : -sequence;
    let text = this.texts.get(key);
    if (text === undefined) {
      text = encodeResponse(this.format, batch, at);
      this.texts.set(key, text);
    }
    return text;
  }

  /** Returns a chunk with the events for live responses with consecutive sequence numbers, whose IDs have no count. */
  run(batch: Uint8Array, start: number, end: number, epoch: string): Buffer {
    const first = readU53(batch, start + OFFSET.sequence);
    const known = this.runs.get(first);
    if (known?.length === end - start) return known.bytes;
    let text = '';
    for (let at = start, sequence = first; at < end; at += readU32(batch, at), sequence++) {
      text += this.format.head(`${epoch}.${sequence}`) + this.text(batch, at, sequence);
    }
    const bytes = chunkOf(text);
    this.runs.set(first, { length: end - start, bytes });
    return bytes;
  }
}

/** Holds encoded events until the end of the event-loop iteration, in which all clients that keep up receive them. */
export class EventCache {
  private readonly streams = new Map<string, EncodedEvents>();

  /** @param key Identifies the stream, its epoch and the format. */
  of(key: string, format: EventFormat): EncodedEvents {
    let events = this.streams.get(key);
    if (events === undefined) {
      if (this.streams.size === 0) setImmediate(() => this.streams.clear());
      events = new EncodedEvents(format);
      this.streams.set(key, events);
    }
    return events;
  }
}
