import { fileURLToPath } from 'node:url';
import trunkline from './trunkline.mjs';

const path = fileURLToPath(new URL('../lib/forwarding-handler.mjs', import.meta.url));

/** Trunkline with a custom return handler in place of `broadcast`. */
export default {
  ...trunkline,
  name: 'handler',
  title: 'Trunkline, returnHandler',
  start: () =>
    trunkline.start({ modules: { returnHandlers: { forward: { path } } }, defaults: { returnHandlers: ['forward'] } }),
};
