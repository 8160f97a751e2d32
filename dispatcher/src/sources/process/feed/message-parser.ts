import { createParser } from 'eventsource-parser';
import { LineSplitter } from '../command/lines.js';
import { SourceError } from '../source.js';

/** One event or line. An event can consist of an ID alone. */
export interface StreamMessage {
  readonly data?: Uint8Array;
  readonly event?: string | undefined;
  readonly id?: string | undefined;
}

/** Splits a response into messages. */
export interface MessageParser {
  /** @throws SourceError if a message is too long. */
  push(chunk: Uint8Array): StreamMessage[];
  /** Returns the message that the end of the response completes. */
  end(): StreamMessage[];
}

/** Matches an event that has no data, which the library does not report. */
const WITHOUT_DATA = /(?<=\n\n)(?:(?:id|event|retry)?:[^\n]*\n)+\n/g;
/** Number of characters before a chunk in which the start of such an event is recognized. */
const TAIL = 512;

const tooLong = (maxBytes: number) => new SourceError(`a message exceeds ${maxBytes} bytes`);

export function eventParser(maxBytes: number, onRetry: (ms: number) => void): MessageParser {
  const events: StreamMessage[] = [];
  const decoder = new TextDecoder();
  let tail = '\n\n';
  let endsInCr = false;
  const parser = createParser({
    maxBufferSize: maxBytes,
    onEvent: ({ data, event, id }) => events.push({ data: Buffer.from(data), event, id }),
    onRetry,
    onError({ type }) {
      if (type === 'max-buffer-size-exceeded') throw tooLong(maxBytes);
    },
  });
  return {
    push(chunk) {
      const raw = decoder.decode(chunk, { stream: true });
      // The library would hold a final CR back until it knows whether LF follows, although CR alone ends a line.
      const text = (endsInCr && raw[0] === '\n' ? raw.slice(1) : raw).replaceAll(/\r\n?/g, '\n');
      if (raw !== '') endsInCr = raw.endsWith('\r');
      const input = tail + text;
      let fed = tail.length;
      for (const { 0: event, index } of input.matchAll(WITHOUT_DATA)) {
        const id = [...event.matchAll(/^id: ?(.*)/gm)].at(-1)?.[1];
        if (id === undefined || index + event.length <= fed) continue;
        parser.feed(input.slice(fed, index + event.length));
        fed = index + event.length;
        events.push({ id });
      }
      parser.feed(input.slice(fed));
      tail = input.slice(-TAIL);
      return events.splice(0);
    },
    end: () => [],
  };
}

export function lineParser(maxBytes: number): MessageParser {
  const lines = new LineSplitter(maxBytes);
  const messagesOf = (all: readonly (Uint8Array | undefined)[]) =>
    all.flatMap((data) => (data?.some((byte) => byte > 0x20) ? { data } : []));
  return {
    push(chunk) {
      try {
        return messagesOf(lines.push(chunk));
      } catch {
        throw tooLong(maxBytes);
      }
    },
    end: () => messagesOf([lines.rest()]),
  };
}
