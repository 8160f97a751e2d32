import type { ServerResponse } from 'node:http';
import { type TrunklineError, writeJson } from '@trunkline/proto/internal';
import type { Watcher } from '../admin/index.js';
import { PacedWriter } from './paced-writer.js';

const LINE_FEED = Buffer.from('\n');

/** Streams a live view over HTTP as newline-delimited JSON. A slow client skips updates. */
export class LiveResponse implements Watcher {
  /** Exists while an update is being written. */
  private writer: PacedWriter | undefined = undefined;

  /** @param timeoutMs Time after which a client that reads nothing is disconnected, in milliseconds. */
  constructor(
    private readonly response: ServerResponse,
    private readonly timeoutMs: number,
  ) {}

  get ready(): boolean {
    return this.writer === undefined && !this.response.destroyed;
  }

  private get body(): PacedWriter {
    this.writer ??= new PacedWriter(this.response, this.response, this.timeoutMs, () => {
      this.writer = undefined;
    });
    return this.writer;
  }

  deliver(answer: Uint8Array): void {
    this.body.write([answer, LINE_FEED]);
  }

  failed({ code, message }: TrunklineError): void {
    this.body.end([Buffer.from(`${writeJson({ error: { code, message } })}\n`)]);
  }
}
