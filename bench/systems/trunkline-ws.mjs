import trunkline from './trunkline.mjs';

/** Trunkline whose receivers come by WebSocket; senders come by tcp. */
export default {
  ...trunkline,
  name: 'trunkline-ws',
  title: 'Trunkline, WebSocket',
  start: () => trunkline.start({ webSocket: true }),
};
