import { createParser } from 'eventsource-parser';
import { LineSplitter } from '../command/lines.js';
import { SourceError } from '../source.js';

/** One event or line. */
export interface StreamMessage {
  /** Undefined for a block that only sets the ID. */
  readonly data: Uint8Array | undefined;
  readonly event?: string | undefined;
  readonly id?: string | undefined;
}

export interface MessageParser {
  /** @throws SourceError if a message is too long. */
  push(chunk: Uint8Array): StreamMessage[];
  /**
   * Returns the message that the end of the response completes.
   * @throws SourceError if the response ends inside an event.
   */
  end(): StreamMessage[];
}

const tooLong = (maxBytes: number) => new SourceError(`a message exceeds ${maxBytes} bytes`);

export function eventParser(maxBytes: number, onRetry: (ms: number) => void): MessageParser {
  const events: StreamMessage[] = [];
  const decoder = new TextDecoder();
  let hasUnknownField = false;
  const parser = createParser({
    maxBufferSize: maxBytes,
    onId: (id) => events.push({ data: undefined, id }),
    onEvent({ data, event, id }) {
      // The parser has just reported the ID, which must not count before its event.
      if (id !== undefined) events.pop();
      events.push({ data: Buffer.from(data), event, id });
    },
    onRetry,
    onError({ type, field }) {
      hasUnknownField ||= type === 'unknown-field' && field!.trim() !== 'data';
      if (type === 'max-buffer-size-exceeded') throw tooLong(maxBytes);
    },
  });
  return {
    push(chunk) {
      parser.feed(decoder.decode(chunk, { stream: true }));
      return events.splice(0);
    },
    end() {
      // An empty event takes up whatever the parser still holds.
      hasUnknownField = false;
      parser.feed('data:\n\n');
      if (hasUnknownField || events.some(({ data, event }) => data?.length || event !== undefined))
        throw new SourceError('the response ended inside an event');
      return [];
    },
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
