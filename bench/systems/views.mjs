import trunkline from './trunkline.mjs';

/**
 * Trunkline with handlers that read `message.body`, as most applications do. Each access creates a view of the buffer.
 */
export default {
  ...trunkline,
  name: 'views',
  title: 'Trunkline, message.body',
  connect: (url) => trunkline.connect(url, { views: true }),
};
