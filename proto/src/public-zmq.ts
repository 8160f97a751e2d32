// The entry point `proto/zmq`.
export { curveKeyPair } from './transports/zmq/transport.js';
