import {
  Flag,
  hasGoodHeaders,
  joinBytes,
  LoadPhase,
  messageKey,
  OFFSET,
  paramsKey,
  readU32,
  readU53,
  TrunklineError,
  writeU32,
} from '@trunkline/proto/internal';
import type { Registry } from '../../streams/registry.js';
import { isTombstone } from '../../streams/retained/tombstones.js';
import type { Stream } from '../../streams/stream.js';
import type { NodeCalls } from '../rpc/node-calls.js';
import { clustered } from './clustered-stream.js';

/** A call carries at most this many bytes of rows, or one larger row. */
const CALL_BYTES = 32 * 1024;
/** The service code and the length of the params. */
const PREFIX_BYTES = 8;

/**
 * Gives a table's owner the rows from before its upstream subscription (PROTOCOL.md M-134). A provider that does not
 * report the end of its keys may never send them again, so only the nodes that had the stream open would have them.
 */
export class InheritedRows {
  constructor(
    private readonly registry: Registry,
    private readonly calls: NodeCalls,
  ) {
    calls.serve('rows', async (bytes) => {
      this.receive(bytes);
      return new Uint8Array(0);
    });
  }

  /** Sends this node's earlier rows to the owner. Never rejects. */
  async offer(stream: Stream): Promise<void> {
    const { code, params, history, service, core } = stream;
    const owner = service.placement?.ownerOf(code, params);
    if (owner === undefined || !stream.isTable || !stream.isNumberedElsewhere) return;
    const prefix = new Uint8Array(PREFIX_BYTES + params.length);
    writeU32(prefix, 0, code);
    writeU32(prefix, 4, params.length);
    for (let at = 0; at < params.length; at++) prefix[PREFIX_BYTES + at] = params.charCodeAt(at);
    const since = clustered(stream).continuousSince;
    const parts: Uint8Array[][] = [];
    let bytes = CALL_BYTES;
    for (let row = history!.firstAbove(0); row !== undefined && row.sequence <= since; row = row.newer) {
      if (!row.isRetained) continue;
      bytes += row.message.length;
      if (bytes > CALL_BYTES) {
        parts.push([prefix]);
        bytes = row.message.length;
      }
      parts.at(-1)!.push(row.message);
    }
    try {
      for (const part of parts) await this.calls.call(owner, 'rows', joinBytes(part));
    } catch (error) {
      // After a lost link, the stream loads again and repeats the offer.
      core.log.debug({ service: code, node: owner, error: String(error) }, 'the owner did not take the earlier rows');
    }
  }

  private receive(bytes: Uint8Array): void {
    const start = PREFIX_BYTES + readU32(bytes, 4);
    const rows = bytes.subarray(start);
    if (!hasGoodHeaders(rows, rows.length)) throw new TrunklineError('BATCH_INVALID');
    const stream = this.registry.find(readU32(bytes, 0), paramsKey(bytes.subarray(PREFIX_BYTES, start)));
    if (stream === undefined || !mayInherit(stream)) return;
    const state = clustered(stream);
    for (let at = 0; at < rows.length; at += readU32(rows, at)) {
      const sequence = readU53(rows, at + OFFSET.sequence);
      const own = stream.history!.find(messageKey(rows, at));
      const isNewer = own === undefined ? !isTombstone(rows, at) : own.sequence < sequence;
      if (!isNewer || sequence <= state.forgottenUpTo) continue;
      const row = rows.slice(at, at + readU32(rows, at));
      row[OFFSET.flags]! &= ~(Flag.SNAPSHOT | Flag.SNAPSHOT_END);
      writeU32(row, OFFSET.line, stream.line);
      writeU32(row, OFFSET.generation, stream.generation);
      state.inherit(row);
    }
    stream.completeness?.reviewRows();
  }
}

function mayInherit(stream: Stream): boolean {
  const { code, params, history, service, completeness, continuity } = stream;
  if (!stream.isTable || service.placement?.servesNodes(code, params) !== true) return false;
  if (completeness?.phase !== LoadPhase.ASSUMED || stream.answerLog !== undefined) return false;
  // After an eviction, an unknown key may be one that the provider has changed or deleted since.
  return history!.dropped <= Math.max(clustered(stream).continuousSince, continuity.lostUpTo);
}
