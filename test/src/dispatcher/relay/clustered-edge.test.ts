// An edge that is a cluster inherits on every node.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Dispatcher } from '@trunkline/dispatcher/internal';
import { Connection, silentLog } from '@trunkline/proto/internal';
import { Client } from '@trunkline/subscriber/core';
import { ClusterSimulation } from '../../sim/cluster.js';
import { noHandlers } from '../../sim/dispatcher-process.js';
import { configure } from '../../support/memory-dispatcher.js';
import { relayTo } from '../../support/memory-relays.js';
import { SimProcess } from '../../support/simulated-runtime.js';
import { CODE, observe, topologyOf } from '../../support/topologies.js';

const CENTRE = 'tcp://127.0.0.1:7600';

for (const isCutOff of [false, true]) {
  test(`every node retains what the central dispatcher does${isCutOff ? ', also one without a link' : ''}`, async () => {
    const cluster = new ClusterSimulation(1, { requests: 1, services: [{ code: CODE, providers: [relayTo(CENTRE)] }] });
    const { world, network, nodes } = cluster;
    const advance = async (ms: number) => void (await world.until(ms, 10, () => false));
    const host = (name: string) => {
      const process = new SimProcess(world, name, {});
      return { context: process.context, transport: network.transport(process), log: silentLog };
    };
    const retaining = (keep: string) => configure([{ code: CODE, keep }], { listen: [CENTRE] });
    if (isCutOff) network.block('centre', nodes.get('b')!.process.name);
    const centre = new Dispatcher({ ...host('centre'), configuration: retaining('last'), handlers: noHandlers });
    void centre.start();
    await cluster.converge();
    const connect = () => new Connection({ ...host('provider'), addresses: [CENTRE] });
    await topologyOf(connect, connect, advance).provide((run) => {
      for (const key of ['x', 'y']) run.respond(key, { key });
      run.loaded();
    });
    await advance(5000);
    const snapshots = async () => {
      const seen = [...nodes.keys()].map((node) => observe(new Client(cluster.dial(node)).subscribe(CODE)));
      await advance(2000);
      return seen.map((lines) => lines.join(' '));
    };
    await snapshots();
    assert.deepEqual(await snapshots(), Array(3).fill('live y'));
    centre.reload(retaining('lastPerKey'), noHandlers);
    await advance(5000);
    assert.deepEqual(await snapshots(), Array(3).fill('live x y'));
  });
}
