// The clock and transports of Node.js, for Trunkline's own packages. Public declarations must not import this file,
// because it needs the types of Node.js.

export { createNodeTimers, NodeAlarm, systemClock, systemRandom, systemUptime } from './node.js';
export { AcceptSlices, acceptSlices } from './transports/accept-slices.js';
export { collectAll, collectYoung } from './transports/collect-young.js';
export { withoutYoungGrowth } from './transports/heap-growth.js';
export {
  curveKeyBytes,
  hasKey,
  type KeyFault,
  parseKey,
  parseKeys,
  proveKey,
  publicKeyOf,
  z85,
} from './transports/keys.js';
export { openTransport } from './transports/open.js';
export { admit, connectionLimit, takeDescriptor } from './transports/open-files.js';
export { RateLimitedWarnings } from './transports/rate-limited-warnings.js';
export { type CurveOptions, settingsOf, type TransportOptions } from './transports/settings.js';
export { SocketStep } from './transports/step.js';
export { queueHandshakes } from './transports/tls-queue.js';
export { refuseUpgrade, WsAcceptor } from './transports/ws/acceptor.js';
export { TrustedProxies } from './transports/ws/proxies.js';
export type { WebOptions, WsTransportOptions } from './transports/ws/settings.js';
export { acceptUpgrades, WsTransport } from './transports/ws/transport.js';
export type { ZmqTransportOptions } from './transports/zmq/settings.js';
export { curveKeyPair, ZmqTransport } from './transports/zmq/transport.js';
export { ZmtpTransport } from './transports/zmtp/transport.js';
