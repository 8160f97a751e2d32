import { test } from 'node:test';
import { setTimeout as pause } from 'node:timers/promises';
import { until } from '../../../support/wait.js';
import { Site } from './site.js';

const post = (id: number) => ({ method: 'POST', headers: { 'content-type': 'application/json' }, body: `${id}` });

const callers: Record<string, (url: string, id: number) => Promise<Response>> = {
  'get status 504': (url, id) => fetch(`${url}/request?timeout=1s`, post(id)),
  disconnect: (url, id) => fetch(`${url}/request`, { ...post(id), signal: AbortSignal.timeout(1000) }),
  'read values': (url, id) => fetch(`${url}/value?timeout=1s&params=${id}`),
};

for (const [kind, call] of Object.entries(callers)) {
  test(`an overloaded service answers its newest HTTP callers, which ${kind}`, async (t) => {
    const site = await Site.start(t, [{ code: 20, requestWindow: 4 }]);
    const unstarted = new Set<number>();
    site.provider.provide(20, ({ params }) => {
      unstarted.delete(params as number);
      return pause(200, 'answer');
    });
    let [next, overtakers] = [0, 0];
    const arrivals = setInterval(async () => {
      const id = next++;
      unstarted.add(id);
      const body = await call(`${site.url}/services/20`, id)
        .then((reply) => reply.text())
        .catch(() => '');
      unstarted.delete(id);
      if (body === 'answer' && Math.min(...unstarted) < id - 10) overtakers++;
    }, 16);
    await until(() => overtakers >= 10, 'new calls are answered while older ones wait').finally(() =>
      clearInterval(arrivals),
    );
  });
}
