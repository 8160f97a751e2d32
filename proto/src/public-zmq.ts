// The entry point `proto/zmq`.

export type { CurveOptions } from './transports/settings.js';
export { curveKeyPair } from './transports/zmq/transport.js';
