import { constants, gunzipSync, gzipSync } from 'node:zlib';
import type { SourceIo } from '../../../../../dispatcher/dist/sources/process/io.js';
import type { OpenResponse } from '../../../../../dispatcher/dist/sources/process/network/transport.js';
import type { SimProcess } from '../../../support/simulated-runtime.js';
import { Pipe } from '../upstream/pipe.js';
import type { Model } from './model.js';

export const FAULTS = [
  'status 206',
  'status 202',
  'truncated gzip',
  'HTML page',
  'status 404',
  'status 503',
  'reset',
  'no answer',
] as const;
export type Fault = (typeof FAULTS)[number];

/** Nothing connects to this address, because the runners use simulated I/O. */
export const HOST = '127.0.0.1:1';
export const API = { http: `http://${HOST}`, budget: '6000/1m', proxy: false };
export const SELECTION = { key: '/id', where: { '/state': 'open' } };
export const PAGE = '<html>\n<h1>Back soon</h1>\n</html>\n';

/** A server of the model's rows, which misbehaves for a share of its requests. */
export abstract class Upstream {
  faults: readonly Fault[] = [];
  share = 0;
  /** The entry of `sources`, if any, and the `source` of the service. Only the necessary options are set. */
  abstract readonly options: { readonly shared?: object; readonly source: object };

  constructor(protected readonly model: Model) {}

  abstract ioOf(runner: SimProcess): Partial<SourceIo>;

  /** Ends or disturbs the open connections. */
  disturb(): void {}

  /** Called when the runner or the dispatcher is lost. */
  restarted(): void {
    this.model.interrupt();
  }

  /** Whether complete responses have omitted an existing row, so that no client could keep it. */
  hasHidden(_id: string): boolean {
    return false;
  }

  protected drawFault(among: readonly Fault[] = FAULTS): Fault | undefined {
    const { model } = this;
    const { dice } = model.world;
    const faults = this.faults.filter((fault) => among.includes(fault));
    if (faults.length === 0 || !dice.chance(this.share)) return undefined;
    const fault = dice.pick(faults);
    model.count(fault);
    model.world.trace(`FAULT ${fault}`);
    return fault;
  }

  /** Returns a transport that takes up to 300 ms. `answer` returns nothing to leave a request unanswered. */
  protected transportOf(
    runner: SimProcess,
    answer: (url: URL, headers: Readonly<Record<string, string>>, signal: AbortSignal) => OpenResponse | undefined,
  ): SourceIo['transport'] {
    const { world } = this.model;
    return ({ url, headers }, signal) =>
      new Promise((resolve, reject) => {
        signal.throwIfAborted();
        signal.addEventListener('abort', () => reject(signal.reason));
        const arrive = () => {
          const response = signal.aborted ? undefined : answer(new URL(url), headers, signal);
          world.trace(`${runner.name} gets ${response?.status} for ${url} ${headers['last-event-id'] ?? ''}`);
          if (response !== undefined) resolve(response);
        };
        world.later(world.dice.between(5, 300), arrive, runner);
      });
  }

  /**
   * Returns what the decoder makes of a compressed body without its end. The real one runs in another thread, which the
   * virtual clock cannot wait for.
   */
  protected truncated(text: string): Pipe {
    const whole = gzipSync(text);
    const part = whole.subarray(0, this.model.world.dice.between(10, whole.length - 1));
    try {
      return bodyOf(gunzipSync(part).toString());
    } catch (error) {
      return bodyOf(gunzipSync(part, { finishFlush: constants.Z_SYNC_FLUSH }).toString(), error);
    }
  }
}

export function bodyOf(text: string, error?: unknown): Pipe {
  const body = new Pipe();
  body.write(text);
  body.end(error);
  return body;
}

export const responseOf = (status: number, headers: Record<string, string>, chunks: Pipe): OpenResponse => ({
  status,
  header: (name) => headers[name] ?? null,
  chunks,
});
