import type { ResponseReader } from './response-source.js';
import type { RetainedResponse } from './retained-response.js';

/**
 * Cursor over a few retained responses that were looked up by key. A response that is replaced before it is read is
 * still sent, because the subscriber's position assumes it.
 */
export class ListReader implements ResponseReader {
  isOver = false;
  readonly losses = 0;
  private index = 0;

  constructor(private responses: readonly RetainedResponse[]) {}

  get rows(): number {
    return this.responses.length;
  }

  peek(wanted: (message: Uint8Array) => boolean): Uint8Array | undefined {
    for (; this.index < this.responses.length; this.index++) {
      const { message } = this.responses[this.index]!;
      if (wanted(message)) return message;
    }
    this.isOver = true;
    return undefined;
  }

  advance(): void {
    this.index++;
  }

  hold(): void {}

  close(): void {
    this.responses = [];
  }
}
