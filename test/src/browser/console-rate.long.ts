import assert from 'node:assert/strict';
import { test } from 'node:test';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';
import { openConsole } from './console-restart.js';

test('a stream with one update every few seconds has a steady rate', requires('chromium'), async (t) => {
  const { page, client, provider } = await openConsole(t, [{ code: 1001, keep: 'last' }]);
  let sent = 0;
  (await provider()).provide(1001, (subscription) => {
    const timer = setInterval(() => subscription.respond(++sent), 4000);
    return () => clearInterval(timer);
  });
  await (await client()).subscribe(1001, {}, () => {}).accepted();
  await page.go('#/stream?code=1001');
  await until(() => sent === 3, 'the rate has been measured', 60_000);
  const rates = new Set<string | undefined>();
  const sample = async () => rates.add(/(\S+) in\/s/.exec(await page.text())?.[1]) && sent === 6;
  await until(sample, 'three more updates', 60_000);
  assert.ok(
    [...rates].every((rate) => Number(rate) > 0 && Number(rate) < 1),
    [...rates].join(),
  );
});
