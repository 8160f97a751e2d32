// Skips a value that is close to the last one sent for its key.
import { returnHandler } from 'trunkline/dispatcher';

export default ({ band = 0.5 } = {}) =>
  returnHandler((lane) => {
    const sent = new Map();
    return (message) => {
      /** @type {{ value: number }} */
      const body = message.json();
      if (message.removed || typeof body?.value !== 'number') sent.delete(message.key);
      else if (Math.abs(body.value - sent.get(message.key)) < band) return;
      else sent.set(message.key, body.value);
      lane.send(message);
    };
  });
