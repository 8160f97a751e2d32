import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { connect } from '@trunkline/publisher';
import { Browser } from '../support/browser.js';
import { InProcessDaemon, quiet } from '../support/in-process-daemon.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';
import { startSite } from './react-site.js';

const page = `
import { createRoot } from 'react-dom/client';
import { TrunklineProvider, useCommand, useTable, useValue } from 'trunkline/react';

function Desk() {
  const { rows, status } = useTable(1);
  const count = useValue(2);
  const { run } = useCommand(3);
  if (status === 'live' && count.status === 'live') globalThis.run = run;
  return <main><output>{count.value}</output>{[...rows.keys()].map((id) => <p key={id} id={'row-' + id} />)}</main>;
}
createRoot(document.body.appendChild(document.createElement('div'))).render(<TrunklineProvider><Desk /></TrunklineProvider>);

globalThis.countEarly = async (commands) => {
  let early = 0;
  for (let number = 1; number <= commands; number++) {
    const { value } = await run({ number });
    if (!document.getElementById('row-' + value) || document.querySelector('output').textContent !== String(number)) early++;
  }
  return early;
};`;

test('none of 100 commands finishes before its row and its count are rendered', requires('chromium'), async (t) => {
  const [browser, { origin, target }] = await Promise.all([Browser.start(t), startSite(t, [page], 'production')]);
  const services = [
    { code: 1, keep: 'lastPerKey' },
    { code: 2, keep: 'last' },
    { code: 3, serves: 'commands', deadline: '30s' },
  ] as const;
  const local = await InProcessDaemon.start(t, [...services], {
    listen: ['tcp://127.0.0.1:0', { address: 'ws://127.0.0.1:0', origins: [origin] }],
  });
  target.port = Number(new URL(local.dispatcher.addresses[1]!).port);
  const provider = await connect(local.address, quiet);
  t.after(() => provider.close());
  const ids: number[] = [];
  /** The result follows the command's answer. */
  const slowly = async <Result>(result: Result) => {
    for (let turn = 0; turn < 20; turn++) await nextTurn();
    return result;
  };
  provider.provideQuery(1, () => slowly([...ids]), String);
  provider.provideQuery(2, () => slowly(ids.length));
  provider.provideCall(3, async () => {
    const id = ids.push(ids.length + 1);
    await Promise.all([provider.invalidate(1), provider.invalidate(2)]);
    return id;
  });

  const tab = await browser.open(`${origin}/0`);
  await until(async () => (await tab.run('typeof run')) === 'function', 'the views are live');
  assert.deepEqual([await tab.run('countEarly(100)'), ids.length], [0, 100]);
});
