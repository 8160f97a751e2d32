import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import * as http from 'node:http';
import * as https from 'node:https';
import type { AddressInfo } from 'node:net';
import { test } from 'node:test';
import { Failures } from '../../../../dispatcher/dist/core/failures.js';
import { chunkOf, EventSocket, type SocketServices } from '../../../../dispatcher/dist/http/clients/event-socket.js';
import { FlushQueue } from '../../../../dispatcher/dist/http/clients/flush-queue.js';
import { LiveResponse } from '../../../../dispatcher/dist/http/live-response.js';
import { HttpResponder, httpLimits } from '../../../../dispatcher/dist/http/responses.js';
import { CERTIFICATE } from '../../support/event-reader.js';

const SIZE = 48_000_000;
/** The client reads this many bytes per timeout, which is more than the buffers of the operating system hold. */
const BYTES_PER_TIMEOUT = 16_000_000;
const credentials = { cert: readFileSync(CERTIFICATE), key: readFileSync(CERTIFICATE.replace('.pem', '.key')) };
const responder = new HttpResponder(httpLimits, new Failures({ now: () => 0 }));

const senders: Record<string, (response: http.ServerResponse) => void> = {
  'a value': (response) => responder.send(response, 200, 'text/plain', Buffer.alloc(SIZE)),
  'an event': (response) => {
    responder.begin(response, 'text/plain');
    const services = { writes: new FlushQueue(undefined), limits: httpLimits, memory: { add() {} } };
    const socket = new EventSocket(response, services as unknown as SocketServices, { consume() {} });
    socket.write(chunkOf('x'.repeat(SIZE)));
    socket.end();
  },
  'a live view': (response) => {
    responder.begin(response, 'text/plain');
    new LiveResponse(response, httpLimits.takeMs).deliver(Buffer.alloc(SIZE));
  },
};

for (const [name, send] of Object.entries(senders)) {
  for (const isSecure of [false, true]) {
    test(`a steady reader of ${name} may take longer than the timeout${isSecure ? ', over TLS' : ''}`, async (t) => {
      const server = isSecure ? https.createServer(credentials) : http.createServer();
      server.on('request', (_, response) => send(response));
      await once(server.listen(0, '127.0.0.1'), 'listening');
      t.after(() => server.close());
      t.mock.timers.enable({ apis: ['setTimeout'] });
      const { port } = server.address() as AddressInfo;
      const options = { host: '127.0.0.1', port, agent: false, ca: credentials.cert, servername: 'localhost' };
      const [response] = (await once((isSecure ? https : http).get(options), 'response')) as [http.IncomingMessage];
      let bytes = 0;
      for await (const { length } of response) {
        bytes += length;
        if (bytes >= SIZE) break;
        t.mock.timers.tick((httpLimits.takeMs * length) / BYTES_PER_TIMEOUT);
      }
      assert.ok(bytes >= SIZE);
    });
  }
}
