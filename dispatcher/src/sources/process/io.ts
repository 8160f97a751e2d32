import type { SpawnOptions } from 'node:child_process';
import type WebSocket from 'ws';
import type { Transport } from './network/transport.js';

export interface Exited {
  /** Exit code of the command, or 128 plus the signal number if a signal terminated it. */
  readonly exit: number;
  readonly message: string;
}

export interface RunningCommand {
  readonly stdout: AsyncIterable<Uint8Array>;
  readonly stderr: AsyncIterable<Uint8Array>;
  /** Resolves when the command's main process has exited. */
  readonly exited: Promise<Exited>;
  /** Resolves when all of its processes have exited. */
  readonly gone: Promise<void>;
  /** Terminates the command, and ends or fails its output. */
  stop(): void;
}

/** Replaces the network and the operating system, so that tests can simulate an upstream of every kind. */
export interface SourceIo {
  readonly transport: Transport;
  openSocket(url: URL, protocols: string[], options: WebSocket.ClientOptions): WebSocket;
  /** @throws TrunklineError REFUSED if the command cannot be started. */
  startCommand(program: string, args: string[], options: Pick<SpawnOptions, 'env' | 'cwd'>): Promise<RunningCommand>;
}
