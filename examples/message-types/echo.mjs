// A handler for an application-defined message type (128 to 255). The handler echoes each message to its sender. With
// the option "forward", it passes the message to the providers of its service code instead.
//
//   "modules": { "messageTypes": { "128": { "path": "../examples/message-types/echo.mjs" } } }
//
// A subscriber sends with client.send(128, code, body) and receives the reply with client.on('application', …).

/** @returns {import('trunkline/dispatcher').ApplicationHandler} */
export default function echo({ forward = false } = {}) {
  return {
    onMessage(message, context) {
      // `forward` returns the number of providers that the message was sent to.
      if (forward && context.forward() > 0) return;
      context.reply(message.type, message.body);
    },
  };
}
