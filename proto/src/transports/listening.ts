import { TrunklineError } from '../errors.js';
import type { Listener } from '../ports.js';
import { type Address, formatAddress } from './address.js';
import { bindIpc, type IpcFile, removeIpc } from './ipc.js';

/**
 * Reason logged for a dropped multipart message. A REQ socket prepends an empty frame, and a DEALER may send several
 * frames.
 */
export const SEVERAL_FRAMES =
  'multipart messages are not supported: connect with a DEALER socket and send one frame per batch';

/** A listener that is not bound yet. */
export interface Bindable extends Listener {
  /**
   * Binds and resolves with the port (0 for an ipc path). On failure, closes the listener and rejects with the system
   * error.
   */
  start(): Promise<number>;
  /** Starts receiving batches. `release` is called after the listener has closed. */
  serve(address: string, release: () => Promise<void>): void;
  /** Applies changed settings. */
  renew?(): void;
}

/**
 * Binds and starts a listener, and cleans up completely on failure.
 * @param open Throws if the transport has been closed in the meantime.
 * @param gone Called when the listener has closed.
 * @throws TrunklineError ADDRESS_INVALID, ADDRESS_IN_USE, or the error thrown by `open`.
 */
export async function bind(
  text: string,
  target: Address,
  listener: Bindable,
  open: () => void,
  gone: () => void,
): Promise<void> {
  let file: IpcFile | undefined;
  const release = async () => {
    gone();
    if (file !== undefined) await removeIpc(file);
  };
  try {
    let address = target;
    if (target.scheme === 'ipc') ({ file } = await bindIpc(target.path, () => listener.start()));
    else address = { ...target, port: await listener.start() };
    open();
    listener.serve(formatAddress(address), release);
  } catch (error) {
    await listener.close();
    await release();
    throw listenError(text, error);
  }
}

function listenError(address: string, error: unknown): unknown {
  if (error instanceof TrunklineError) return error;
  const reason = error instanceof Error ? error.message : String(error);
  const code = (error as { code?: string }).code === 'EADDRINUSE' ? 'ADDRESS_IN_USE' : 'ADDRESS_INVALID';
  return new TrunklineError(code, `cannot listen on "${address}": ${reason}`, { cause: error });
}
