import assert from 'node:assert/strict';
import { test } from 'node:test';
import { InProcessDaemon } from '../support/in-process-daemon.js';
import { NatsServer } from '../support/nats-server.js';
import { LIMIT } from '../support/process-cluster.js';
import { pythonTool, requires } from '../support/requirements.js';
import { until } from '../support/wait.js';
import { FROM_SOURCE, succeed } from './programs.js';

const SERVICES = [
  { code: 1, keep: 'lastPerKey' },
  { code: 2, cache: '1h', deadline: '1h' },
];

// The reader and the blocking writer use different nodes. Eight teams spread over the nodes.
const PROGRAM = `
import asyncio, contextlib, sys, trunkline, trunkline.sync

TEAMS = range(8)
version = 1

async def tickets(team: int) -> list[dict]:
    return [{"id": 1, "version": version}]

async def count(team: int) -> int:
    return version

async def main(writer):
    global version
    async with contextlib.AsyncExitStack() as stack:
        for address in sys.argv[1:]:
            provider = await stack.enter_async_context(trunkline.connect(address))
            provider.provide_query(1, key=lambda row: row["id"], rerun=None)(tickets)
            provider.provide(2)(count)
        reader = await stack.enter_async_context(trunkline.connect(sys.argv[1]))
        tables = [reader.table(1, {"team": team}) for team in TEAMS]

        async def show():
            print(*(table["1"]["version"] for table in tables))
            print(*[(await reader.request(2, {"team": team})).json() for team in TEAMS])

        async def invalidate(params):
            for code in (1, 2):
                # A busy machine may need more than the second for which one call waits.
                while not await asyncio.to_thread(writer.invalidate, code, params):
                    pass

        async def reach(table):
            async for _ in table.changes():
                if table["1"]["version"] == version:
                    return

        for table in tables:
            await table.ready()
        await show()
        version = 2
        for team in TEAMS[::2]:
            await invalidate({"team": team})
            await reach(tables[team])
        await show()
        version = 3
        await invalidate(None)
        for table in tables:
            await reach(table)
        await show()

with trunkline.sync.connect(sys.argv[3]) as writer:
    asyncio.run(asyncio.wait_for(main(writer), 120))
`;

test(
  "Python's invalidate reaches the matching queries and cached calls of other nodes",
  requires('python-tools', 'nats-server'),
  async (t) => {
    await using nats = await NatsServer.start();
    const nodes: InProcessDaemon[] = [];
    for (const node of ['a', 'b', 'c']) {
      const cluster = { name: 'desk', node, nats: [nats.url] };
      nodes.push(await InProcessDaemon.start(t, SERVICES, { listen: ['tcp://127.0.0.1:0'], cluster }));
    }
    const dispatchers = nodes.map(({ daemon }) => daemon.dispatcher);
    const isSettled = () =>
      dispatchers.every(
        ({ cluster }) => cluster!.nodes().filter(({ share, behind }) => share === 1 && !behind).length === 3,
      );
    await until(isSettled, 'all nodes have their streams', LIMIT);

    const addresses = dispatchers.map((each) => each.addresses[0]!);
    const output = await succeed(t, [pythonTool('python'), '-c', PROGRAM, ...addresses], { env: FROM_SOURCE });
    const versions = ['1 1 1 1 1 1 1 1', '2 1 2 1 2 1 2 1', '3 3 3 3 3 3 3 3'];
    assert.equal(output, versions.map((line) => `${line}\n${line}\n`).join(''));
    for (const { daemon } of nodes) await daemon.stop();
  },
);
