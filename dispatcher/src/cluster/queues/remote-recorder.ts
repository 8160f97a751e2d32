import { hasGoodHeaders, joinBytes, OFFSET, readU32, TrunklineError, writeU32 } from '@trunkline/proto';
import type { Recorder, RemoteRecording } from '../../streams/recorder.js';
import type { Registry } from '../../streams/registry.js';
import type { QueueHomes } from '../../table/queue-homes.js';
import type { RecordDefinition } from '../../table/service.js';
import type { NodeCalls } from '../rpc/node-calls.js';

/** Carries recorded responses from the node that owns a stream to the node that stores the target queue. */
export class RemoteRecorder implements RemoteRecording {
  constructor(
    private readonly recorder: Recorder,
    private readonly registry: Registry,
    private readonly calls: NodeCalls,
    private readonly homes: () => QueueHomes,
  ) {
    calls.serve('record', (bytes) => this.storeForNode(bytes));
  }

  homeOf(record: RecordDefinition | undefined): string | undefined {
    const homes = this.homes();
    return record?.queue === undefined ? homes.main : homes.of(record.queue);
  }

  async storeAt(home: string, code: number, messages: readonly Uint8Array[]): Promise<void> {
    const bytes = joinBytes(messages);
    writeU32(bytes, OFFSET.code, code);
    try {
      await this.calls.call(home, 'record', bytes);
    } catch (error) {
      this.recorder.refused(code, messages.length, error as TrunklineError);
    }
  }

  /** Stores responses sent by another node. The header of the first response carries the service code. */
  private async storeForNode(bytes: Uint8Array): Promise<Uint8Array> {
    const code = readU32(bytes, OFFSET.code);
    const record = this.registry.service(code)?.definition.record;
    if (record === undefined)
      throw new TrunklineError('UNKNOWN_SERVICE', `the home node does not record service ${code}`);
    if (!hasGoodHeaders(bytes, bytes.length)) throw new TrunklineError('BATCH_INVALID');
    const messages: Uint8Array[] = [];
    for (let at = 0; at < bytes.length; at += readU32(bytes, at)) {
      messages.push(bytes.subarray(at, at + readU32(bytes, at)));
    }
    await new Promise<void>((resolve) => this.recorder.store(code, record, messages, resolve));
    return new Uint8Array(0);
  }
}
