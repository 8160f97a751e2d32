import assert from 'node:assert/strict';
import { test } from 'node:test';
import { payload, Type } from '@trunkline/proto/internal';
import { CODE, topologies } from '../../support/topologies.js';

for (const [where, start] of topologies) {
  test(`each execution key gets one call of the handler ${where}`, async () => {
    const topology = await start({});
    const calls = await topology.provide();
    const clients = [topology.client(), topology.nearClient()];
    await topology.advance(1000);
    for (const [number, { connection }] of clients.entries()) {
      for (const [index, execution] of ['shared', `own ${number}`, ''].entries()) {
        const fields = { request: index + 1, call: true, execution };
        connection.session!.send({ type: Type.REQUEST, code: CODE }, payload.request.encode(fields));
      }
    }
    await topology.advance(1000);
    assert.equal(calls.length, 4);
  });
}
