import { setTimeout as pause } from 'node:timers/promises';
import { loadSystem } from '../lib/system.mjs';

let client;
let nextId = 0;
let answers = 0;

export async function open({ system, url }) {
  client = await (await loadSystem(system)).connect(url);
}

/** Runs `places` calls at once, in order of arrival. It skips or stops a call whose caller has timed out. */
export async function answer({ places, workMs }) {
  const waiting = [];
  let calls = 0;
  await client.answerLater(async ({ id, deadline }) => {
    if (calls++ >= places) await new Promise((resolve) => waiting.push(resolve));
    const [needed, left] = [workMs * (0.8 + 0.4 * Math.random()), deadline - Date.now()];
    if (left > 0) await pause(Math.min(needed, left));
    calls--;
    waiting.shift()?.();
    // A stopped call gets no reply, so that its caller times out.
    return needed < left ? { id } : new Promise(() => {});
  });
}

/** Starts `rate` calls per second for `ms`, without waiting for them. Returns the answers per second in that time. */
export async function offer({ rate, ms, timeoutMs, attempts }) {
  const request = await client.requester(timeoutMs);
  const call = async (id) => {
    for (let attempt = 0; attempt < attempts; attempt++) {
      if (attempt > 0) await pause((attempt * timeoutMs * (0.5 + Math.random())) / 10);
      const reply = await request({ id, deadline: Date.now() + timeoutMs }).catch(() => undefined);
      if (reply?.id !== id) continue;
      answers++;
      return;
    }
  };
  const [begin, before] = [performance.now(), answers];
  for (let sent = 0; performance.now() < begin + ms; await pause(5))
    for (; sent < (rate * (performance.now() - begin)) / 1000; sent++) void call(nextId++);
  return (1000 * (answers - before)) / (performance.now() - begin);
}
