import assert from 'node:assert/strict';
import { cpSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { connect as connectProvider } from '@trunkline/publisher';
import { connect } from '@trunkline/subscriber';
import { adminFetch } from '../support/admin-token.js';
import { logOf, startDaemon, temporaryFolder } from '../support/cli-daemon.js';
import { repository } from '../support/command.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';
import { monitoring, promtool, startPrometheus } from './prometheus.js';

const services = [
  { code: 1001, name: 'quotes "of" \\ all kinds' },
  { code: 1002, name: 'twice' },
  { code: 1003, name: 'twice' },
  { code: 4001, name: 'jobs', kind: 'queue', storage: 'memory', deadLetter: 4002 },
  { code: 4002, name: 'failed', kind: 'queue' },
];

/** Starts a dispatcher with a live stream with two subscribers, a stream without a provider and a queued message. */
async function busyDaemon(context: TestContext): Promise<string> {
  const daemon = await startDaemon(context, {
    http: '127.0.0.1:0',
    amqp: { address: '127.0.0.1:0' },
    dataDirectory: 'data',
    services,
  });
  const client = await connect(daemon.address);
  const provider = await connectProvider(daemon.address);
  context.after(() => Promise.all([client.close(), provider.close()]));
  provider.provide(1001, (subscription) => {
    subscription.respond('hello');
    return () => {};
  });
  await client.subscribe(1001).accepted();
  await client.subscribe(1001, { filter: 'key == ""' }).accepted();
  client.subscribe(1002).on('waiting', () => {});
  await provider.publish(4001, 'work');
  return String(logOf(daemon.process).find(({ msg }) => msg === 'HTTP port open')!.http);
}

test(
  'the metrics pass promtool and have unique series, even with unusual or duplicate service names',
  requires('prometheus'),
  async (context) => {
    const http = await busyDaemon(context);
    const metrics = await (await adminFetch(`${http}/metrics`)).text();
    assert.equal(promtool(['check', 'metrics'], metrics), '');
    const samples = metrics.split('\n').filter((line) => line !== '' && !line.startsWith('#'));
    const names = samples.map((line) => line.slice(0, line.lastIndexOf(' ')));
    assert.equal(new Set(names).size, names.length);
    for (const expected of [
      'trunkline_subscribers{service="quotes \\"of\\" \\\\ all kinds"} 2',
      'trunkline_requests_total{service="quotes \\"of\\" \\\\ all kinds",result="shared"} 1',
      'trunkline_streams_without_provider{service="twice (1002)"} 1',
      'trunkline_queue_messages{queue="jobs"} 1',
      'trunkline_sessions{transport="tcp"} 2',
    ]) {
      assert.ok(samples.includes(expected), `${expected}\n${metrics}`);
    }
  },
);

test(
  'the shipped Prometheus configuration is valid and the alert rules pass their tests',
  requires('prometheus'),
  (t) => {
    const folder = temporaryFolder(t);
    cpSync(monitoring, folder, { recursive: true });
    writeFileSync(join(folder, 'token'), 'secret');
    promtool(['check', 'config', join(folder, 'prometheus.yml')]);
    promtool(['test', 'rules', join(repository, 'test', 'fixtures', 'monitoring', 'alerts.yml')]);
  },
);

test('the troubleshooting page has an entry for every alert', () => {
  const runbook = readFileSync(join(repository, 'docs', 'troubleshooting.md'), 'utf8');
  const alerts = [...readFileSync(join(monitoring, 'alerts.yml'), 'utf8').matchAll(/alert: (\w+)/g)].map(
    ([, name]) => name,
  );
  const missing = alerts.filter((name) => !runbook.includes(`| \`${name}\` |`));
  assert.deepEqual(missing, []);
});

interface Panel {
  readonly title: string;
  readonly targets: readonly { readonly expr: string }[];
}

test('every Grafana panel queries metrics that the dispatcher exports', requires('prometheus'), async (context) => {
  const http = await busyDaemon(context);
  const prometheus = await startPrometheus(context, http);
  const query = async (expression: string): Promise<object[]> => {
    const answer = await fetch(`${prometheus}/api/v1/query?query=${encodeURIComponent(expression)}`);
    const { status, error, data } = (await answer.json()) as {
      status: string;
      error?: string;
      data: { result: object[] };
    };
    assert.equal(status, 'success', `${expression}: ${error}`);
    return data.result;
  };
  await until(
    async () => (await query('rate(process_cpu_seconds_total[1m])')).length > 0,
    'two scrapes have completed',
    60_000,
  );
  const { panels } = JSON.parse(readFileSync(join(monitoring, 'grafana.json'), 'utf8')) as { panels: Panel[] };
  assert.ok(panels.length >= 10);
  for (const { title, targets } of panels) {
    for (const { expr } of targets) {
      const expression = expr
        .replaceAll('$job', 'trunkline')
        .replaceAll('$instance', '.*')
        .replaceAll('$__rate_interval', '1m');
      const found = await query(expression);
      // Some series exist only after a problem, an ended session, a backup, the creation of a consumer group, or with TLS,
      // sources or replication.
      const optional = /> 0$|_ended_|_group_|_backup_|_certificate_|_source_|_replication_/.test(expression);
      assert.ok(optional || found.length > 0, `${title}: nothing for ${expression}`);
    }
  }
});
