import nats, { clientFor } from './nats.mjs';

/** NATS with receivers that connect by WebSocket and senders that connect by TCP. */
export default {
  ...nats,
  name: 'nats-ws',
  title: 'NATS, WebSocket',
  start: () => nats.start({ webSocket: true }),

  async connect(url) {
    const [tcp, ws] = url.split(' ');
    const { wsconnect } = await import('@nats-io/transport-node');
    // The NATS client uses the global WebSocket. Trunkline's clients use `ws`, so it gets the same library.
    const { WebSocket } = await import('ws');
    globalThis.WebSocket = WebSocket;
    const sending = await nats.connect(tcp);
    const receiving = clientFor(await wsconnect({ servers: ws, maxReconnectAttempts: -1 }));
    return { open: sending.open, receive: receiving.receive };
  },
};
