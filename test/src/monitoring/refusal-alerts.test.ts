// Runs the shipped alert rules on the metrics that a dispatcher reports during ten minutes of virtual time.

import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { temporaryFolder } from '../support/cli-daemon.js';
import { MemoryHttpDispatcher } from '../support/memory-http-dispatcher.js';
import { requires } from '../support/requirements.js';
import { monitoring, promtool } from './prometheus.js';

const MINUTES = 10;
const CALLS_PER_MINUTE = 30;

/** Returns the values of each series, one per minute. */
async function scrape(t: TestContext, options: object, refusedOfTen: number): Promise<Map<string, string[]>> {
  const port = await MemoryHttpDispatcher.open(t, [{ code: 1, name: 'orders', ...options }]);
  const made = port.core;
  const [provider, peer] = [await made.provider(1), await made.peer()];
  const series = new Map<string, string[]>();
  for (let minute = 0, id = 1; minute <= MINUTES; minute++) {
    for (const [, name, value] of (await port.request('/metrics')).text.matchAll(/^(trunkline_.*) (\S+)$/gm)) {
      const values = series.get(name!) ?? Array.from({ length: MINUTES + 1 }, () => '_');
      series.set(name!, values.with(minute, value!));
    }
    for (let call = 0; call < CALLS_PER_MINUTE; call++, id++) {
      peer.request(1, id, { params: id });
      await made.settle();
      const request = provider.take('REQUEST')[0]!;
      if (id % 10 < refusedOfTen) provider.refuse(request, 'REFUSED');
      else {
        provider.respond(request, 'ok');
        provider.end(request);
      }
      await made.advance(60_000 / CALLS_PER_MINUTE);
    }
  }
  return series;
}

for (const [what, options, refusedOfTen, alerts] of [
  ['refuses everything raises TrunklineServiceErrors alone', {}, 10, ['TrunklineServiceErrors']],
  ['refuses 10% raises no alert', {}, 1, []],
  ['is declared to refuse raises no alert', { expectRefusals: true }, 10, []],
] as const) {
  test(`a service that ${what}`, requires('prometheus'), async (t) => {
    const series = await scrape(t, options, refusedOfTen);
    assert.ok(series.size > 50);
    const expected = alerts.map((name) => ({ labels: `{alertname="${name}", service="orders"}`, value: 1 }));
    const expr = 'count by (alertname, service) (max_over_time(ALERTS{alertstate="firing"}[1h]))';
    const tests = [
      {
        interval: '1m',
        input_series: [...series].map(([name, values]) => ({ series: name, values: values.join(' ') })),
        promql_expr_test: [{ expr, eval_time: `${MINUTES}m`, exp_samples: expected }],
      },
    ];
    const file = join(temporaryFolder(t), 'rules-test.json');
    writeFileSync(file, JSON.stringify({ rule_files: [join(monitoring, 'alerts.yml')], tests }));
    promtool(['test', 'rules', file]);
  });
}
