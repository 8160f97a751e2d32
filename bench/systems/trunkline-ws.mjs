import trunkline from './trunkline.mjs';

/** Trunkline with receivers that connect by WebSocket and senders that connect by TCP. */
export default {
  ...trunkline,
  name: 'trunkline-ws',
  title: 'Trunkline, WebSocket',
  start: () => trunkline.start({ webSocket: true }),
};
