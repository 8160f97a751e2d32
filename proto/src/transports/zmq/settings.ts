import { isMainThread } from 'node:worker_threads';
import type { Context } from 'zeromq';
import type { Lenient } from '../../lenient.js';
import { type CurveOptions, type Settings, settingsOf, type TransportOptions, wholeNumber } from '../settings.js';

/** @internal */
export interface ZmqTransportOptions extends TransportOptions {
  /**
   * Number of I/O threads of the process-wide ZeroMQ context. Takes effect only before the first socket is created.
   * Default: 1.
   */
  readonly ioThreads?: number;
  /** Number of unread batches per peer before TCP backpressure applies. Default: 256. */
  readonly receiveBatches?: number;
  readonly curve?: CurveOptions;
}

export interface ZmqSettings extends Settings {
  readonly receiveBatches: number;
  readonly context: Context;
  /**
   * Whether sockets are polled instead of awaited and monitored. Worker threads must poll, because terminating a worker
   * while it waits inside the ZeroMQ addon would crash the process.
   */
  readonly polled: boolean;
}

/** @throws TrunklineError OPTION_INVALID */
export function zmqSettings(options: Lenient<ZmqTransportOptions>, context: Context): ZmqSettings {
  const receiveBatches = wholeNumber('receiveBatches', options.receiveBatches ?? 256, 1, 1_000_000);
  return { ...settingsOf(options), receiveBatches, context, polled: !isMainThread };
}

/** Returns the ZeroMQ options common to all sockets of a transport. */
export function socketOptions(settings: ZmqSettings) {
  return {
    context: settings.context,
    linger: settings.lingerMs,
    sendTimeout: 0,
    // Disable ZeroMQ's send high-water mark, because ZeroMQ silently drops batches when it is reached. Trunkline's own
    // flow control already limits the output.
    sendHighWaterMark: 0,
    receiveHighWaterMark: settings.receiveBatches,
    maxMessageSize: settings.maxBatchBytes,
    handshakeInterval: 10_000,
    // Use TCP keepalive to close the connection to a host that has vanished. Trunkline's own heartbeat timeout ends the
    // session but leaves the TCP connection open.
    tcpKeepalive: 1,
    tcpKeepaliveIdle: 60,
    tcpKeepaliveInterval: 15,
    tcpKeepaliveCount: 4,
    // Limit TCP retransmission, which would otherwise continue for 15 minutes if the peer vanishes. TCP keepalive does
    // not help here, because it is inactive while sent data is unacknowledged.
    tcpMaxRetransmitTimeout: 60_000,
  };
}
