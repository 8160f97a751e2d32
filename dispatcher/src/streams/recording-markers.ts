// The markers that travel to a recording's target between its responses, and locate its gaps. A marker is
// never stored as a message. Its `line` is its kind, its `sequence` identifies the stream, and its body names the writer.
import {
  bodyStart,
  keyBytes,
  OFFSET,
  paramsKey,
  readU32,
  readU53,
  singleMessage,
  Type,
} from '@trunkline/proto/internal';
import { hashOf } from '../core/hash.js';
import type { Stream } from './stream.js';

type StreamName = Pick<Stream, 'code' | 'params'>;

/** Maximum number of streams whose writer is remembered. Once one is forgotten, every unknown stream counts as a loss. */
export const MAX_STREAMS = 100_000;

const Kind = { LOSS: 0, START: 1, WRITER: 2, POST: 3 } as const;

/** Has 53 bits, because two streams with one ID would take each other's responses for a change of writer. */
const idOf = ({ code, params }: StreamName): number =>
  hashOf(`${code}:${params}`) * 2 ** 21 + (hashOf(`${params}:${code}`) >>> 11);

const streamMarker = (line: number, stream: StreamName, node: string): Uint8Array =>
  singleMessage({ type: Type.GAP, code: stream.code, line, sequence: idOf(stream) }, keyBytes(node));

/** Stands for a loss among the responses on their way to the target. */
export const lossMarker = (code: number): Uint8Array => singleMessage({ type: Type.GAP, code, line: Kind.LOSS });

/** Precedes the first response of a recorded stream at its owner. It is a loss unless the recording is new. */
export const startMarker = (stream: StreamName, node: string): Uint8Array => streamMarker(Kind.START, stream, node);

/** Precedes each batch of a stream in a cluster. It is a loss if another node has written the previous batch. */
export const writerMarker = (stream: StreamName, node: string): Uint8Array => streamMarker(Kind.WRITER, stream, node);

/** Precedes a posted event in a cluster, and numbers it like the message of a publisher, so that it is stored once. */
export const postMarker = (code: number, publisher: string, number: number): Uint8Array =>
  singleMessage({ type: Type.GAP, code, line: Kind.POST, sequence: number }, keyBytes(publisher));

/** Returns the fields of a `postMarker`, or undefined for any other message. */
export function postNumberOf(message: Uint8Array | undefined): { publisher: string; number: number } | undefined {
  if (message === undefined || !isMarker(message) || readU32(message, OFFSET.line) !== Kind.POST) return undefined;
  return { publisher: paramsKey(message.subarray(bodyStart(message, 0))), number: readU53(message, OFFSET.sequence) };
}

export const isMarker = (message: Uint8Array): boolean => message[OFFSET.type] === Type.GAP;

/**
 * Remembers which node has last written each recorded stream. A writer cannot place the gap at a change of writer
 * itself, because the responses of another node can arrive between any two of its own messages.
 */
export class RecordingWriters {
  /** By the stream's ID, oldest stream first. */
  private readonly writers = new Map<number, string>();
  /** A new iterator would have to skip all deleted entries. */
  private readonly oldest = this.writers.keys();

  /** Applies a marker. `beginning` is the start of a stream that this process has not recorded before. */
  note(marker: Uint8Array): 'loss' | 'beginning' | 'continuation' {
    const { writers } = this;
    const kind = readU32(marker, OFFSET.line);
    if (kind === Kind.LOSS) return 'loss';
    if (kind === Kind.POST) return 'continuation';
    const id = readU53(marker, OFFSET.sequence);
    const [previous, writer] = [writers.get(id), paramsKey(marker.subarray(bodyStart(marker, 0)))];
    writers.set(id, writer);
    if (previous !== undefined) return kind === Kind.WRITER && previous === writer ? 'continuation' : 'loss';
    if (writers.size > MAX_STREAMS) {
      writers.delete(this.oldest.next().value!);
      return 'loss';
    }
    return kind === Kind.START ? 'beginning' : 'continuation';
  }
}
