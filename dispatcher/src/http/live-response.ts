import type { ServerResponse } from 'node:http';
import { type TrunklineError, writeJson } from '@trunkline/proto';
import type { Watcher } from '../admin/index.js';

/** Streams a live view over HTTP as newline-delimited JSON. A slow client skips updates. */
export class LiveResponse implements Watcher {
  private timer: NodeJS.Timeout | undefined = undefined;

  /** @param timeoutMs Time after which a client that reads nothing is disconnected, in milliseconds. */
  constructor(
    private readonly response: ServerResponse,
    private readonly timeoutMs: number,
  ) {
    response.on('drain', () => this.taken());
    response.on('close', () => this.taken());
  }

  private taken(): void {
    clearTimeout(this.timer);
    this.timer = undefined;
  }

  get ready(): boolean {
    return !this.response.writableNeedDrain && !this.response.destroyed && !this.response.writableEnded;
  }

  deliver(answer: Uint8Array): void {
    this.response.write(answer);
    if (this.response.write('\n')) return;
    this.timer ??= setTimeout(() => this.response.destroy(), this.timeoutMs).unref();
  }

  failed({ code, message }: TrunklineError): void {
    this.response.end(`${writeJson({ error: { code, message } })}\n`);
  }
}
