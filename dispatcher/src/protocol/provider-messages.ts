import {
  bodyStart,
  Flag,
  isNewerGeneration,
  knownCode,
  OFFSET,
  payload,
  readU32,
  readU53,
  Type,
} from '@trunkline/proto';
import type { Core } from '../core/core.js';
import { CreditHold, type CreditTaker } from '../peers/outbox/credit-hold.js';
import type { Peer } from '../peers/peer.js';
import type { Upstream } from '../providers/upstream.js';
import { Stream } from '../streams/stream.js';

/** Handles what providers send: responses, answers to requests, and probes. */
export class ProviderMessages {
  private run: { session: CreditTaker; hold: CreditHold | undefined } | undefined = undefined;

  constructor(private readonly core: Core) {}

  /** The credit hold of the run that is being delivered. It is created when an outbox first has to block. */
  readonly currentHold = (): CreditHold | undefined => {
    const { run } = this;
    if (run === undefined) return undefined;
    run.hold ??= new CreditHold(run.session);
    return run.hold;
  };

  /** Passes a run of responses to its stream, if they belong to a current upstream subscription. */
  responses(peer: Peer, batch: Uint8Array, start: number, end: number, count: number): void {
    const { session } = peer;
    const upstream = this.find(peer, batch, start);
    if (upstream === undefined) {
      this.core.counters.outdated += count;
      session.consume(end - start);
      return;
    }
    // the clock is not read again for each run, as a batch may have runs of many streams
    upstream.answerReceived(session.lastReceived);
    if (batch[start + OFFSET.flags]! & Flag.SNAPSHOT_END && session.peerFeatures.includes('keys')) {
      upstream.stream.upstreamLoaded(upstream);
      session.consume(end - start);
      return;
    }
    this.pass(session, upstream, batch, start, end, count);
  }

  /** Passes a run of responses on, and gives their credit back once everybody has taken them who may hold up the provider. */
  pass(
    session: CreditTaker,
    upstream: Upstream,
    batch: Uint8Array,
    start: number,
    end: number,
    count: number,
    sink: Pick<Stream, 'receive'> = upstream.stream,
  ): void {
    const run = { session, hold: undefined as CreditHold | undefined };
    this.run = run;
    try {
      sink.receive(batch, start, end, count);
    } finally {
      this.run = undefined;
    }
    if (run.hold === undefined) session.consume(end - start);
    else run.hold.settle(end - start);
    if (batch[start + OFFSET.flags]! & Flag.FINAL) {
      upstream.stream.upstreamEnded(upstream, { code: 'COMPLETED', message: '' }, true);
    }
  }

  /** Finds the current upstream that a message belongs to. A provider that serves an ended one gets a CANCEL. */
  private find(peer: Peer, batch: Uint8Array, at: number): Upstream | undefined {
    const line = readU32(batch, at + OFFSET.line);
    const generation = readU32(batch, at + OFFSET.generation);
    const owner = this.core.lines.get(line);
    const stream = owner instanceof Stream && owner.line === line ? owner : undefined;
    // a static provider may be back before its streams have lost their upstreams of the session before
    const provider = peer.provider?.session === peer.session ? peer.provider : undefined;
    const upstream = provider && stream?.upstreamOf(provider);
    if (upstream?.generation === generation) return upstream;
    this.core.counters.unknownLine++;
    const type = batch[at + OFFSET.type];
    // it has ended by itself, which crossed with a CANCEL
    if (type === Type.REFUSED || type === Type.END) return undefined;
    if (peer.provider !== undefined && (upstream === undefined || isNewerGeneration(upstream.generation, generation))) {
      const code = readU32(batch, at + OFFSET.code);
      peer.session.send({ type: Type.CANCEL, code, line, generation });
    }
    return undefined;
  }

  /** Handles every message of a provider that is not data. */
  control(peer: Peer, type: number, batch: Uint8Array, at: number): void {
    switch (type) {
      case Type.ACCEPTED:
        this.find(peer, batch, at)?.answerReceived(peer.session.lastReceived);
        return;
      case Type.PROBE_REPLY:
      case Type.PROBE:
        this.probe(peer, type, batch, at);
        return;
      case Type.REFUSED:
        this.refused(peer, batch, at);
        return;
      case Type.END:
        this.ended(peer, batch, at);
        return;
      case Type.SYNC:
        if (peer.provider === undefined) peer.session.countFault('unexpected');
        else peer.provider.cancelsRead = Math.min(peer.provider.cancels, readU53(batch, at + OFFSET.sequence));
        return;
      default:
        peer.session.countFault('unexpected');
    }
  }

  /** Handles a PROBE or a PROBE_REPLY: the provider is alive, and the service may have a listener for that. */
  private probe(peer: Peer, type: number, batch: Uint8Array, at: number): void {
    const upstream = this.find(peer, batch, at);
    if (upstream === undefined) return;
    upstream.answerReceived(peer.session.lastReceived);
    const { stream, provider } = upstream;
    const reply = type === Type.PROBE_REPLY;
    if (!reply) {
      const { code, line } = stream;
      peer.session.send({ type: Type.PROBE_REPLY, code, line, generation: upstream.generation });
    }
    const listener = stream.service.probeListener;
    if (listener === undefined) return;
    const seen = { code: stream.code, provider: provider.label, params: stream.params, reply };
    this.core.guard('onProbe', () => listener.onProbe(seen), undefined);
  }

  private refused(peer: Peer, batch: Uint8Array, at: number): void {
    const upstream = this.find(peer, batch, at);
    const fields = upstream && peer.session.decode(payload.refused, batch, at);
    if (upstream === undefined || fields === undefined) return;
    if (fields.code === 'NOT_PROVIDED') {
      upstream.notProvided();
      return;
    }
    const { message, retryable } = fields;
    upstream.stream.upstreamEnded(upstream, { code: knownCode(fields.code, 'REFUSED'), message, retryable });
  }

  private ended(peer: Peer, batch: Uint8Array, at: number): void {
    const upstream = this.find(peer, batch, at);
    const fields = upstream && peer.session.decode(payload.end, batch, at);
    if (upstream === undefined || fields === undefined) return;
    // an END is an answer, too, if none came before
    upstream.answerReceived(peer.session.lastReceived);
    const { message, exit } = fields;
    // PROTOCOL.md M-62: a code of a newer provider must not read as a good end
    const code = fields.code === '' ? 'COMPLETED' : knownCode(fields.code, 'REFUSED');
    upstream.stream.upstreamEnded(upstream, { code, message, exit });
  }
}

/** Offset at which a message ends. */
export function messageEnd(batch: Uint8Array, at: number): number {
  return at + readU32(batch, at);
}

/** The body of the message at `at`, as a view. */
export function bodyOf(batch: Uint8Array, at: number): Uint8Array {
  return batch.subarray(bodyStart(batch, at), messageEnd(batch, at));
}

/** Ranges of an OFFER or WITHDRAW. */
export function rangesOf(pairs: readonly number[]): { from: number; to: number }[] {
  const ranges: { from: number; to: number }[] = [];
  for (let index = 0; index + 1 < pairs.length; index += 2) ranges.push({ from: pairs[index]!, to: pairs[index + 1]! });
  return ranges;
}
