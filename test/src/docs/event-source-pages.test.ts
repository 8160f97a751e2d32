// Runs `follow-stream.js` on a virtual clock. The tests in `browser` run it in Chromium.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { runInNewContext } from 'node:vm';
import { blocksOf, scriptOf, withFollowStream } from './repository.js';

const STEP = 100;
const HOUR = 3_600_000;

/** Loads a page whose streams are live, and send a heartbeat every 5 seconds over a link with a delay. */
function load(script = scriptOf(blocksOf('docs/http.md')('html'))) {
  const window = new EventTarget();
  const world = {
    delay: 0,
    pageClock: 0,
    dispatcherClock: 1e12,
    opened: 0,
    url: '',
    tokens: 0,
    outage: '',
    isWarned: false,
    window,
    price: '',
    send: (_name: string, _fields: object) => {},
    advance,
  };
  const timers = new Set<{ at: number; every: number; run(): void }>();
  let now = 0;
  const schedule = (run: () => void, ms: number, every = Infinity) => {
    const timer = { at: now + ms, every, run };
    timers.add(timer);
    return timer;
  };
  async function advance(ms: number): Promise<void> {
    for (const end = now + ms; now < end; now += STEP) {
      for (const timer of [...timers].filter(({ at }) => at <= now)) {
        timer.at += timer.every;
        timer.run();
      }
      await undefined;
    }
  }
  class EventSource extends EventTarget {
    onerror = () => {};
    private readonly timer = schedule(() => this.send('heartbeat', { time: now + world.dispatcherClock }), 0, 5000);

    constructor(url: string) {
      super();
      world.url = url;
      world.opened++;
      world.send = (name, fields) => this.send(name, fields);
      if (world.outage === 'dispatcher') schedule(() => timers.has(this.timer) && this.onerror(), 0);
      else if (world.outage === 'service') this.send('end', { retryable: true });
      else this.send('status', { state: 'live' });
    }

    private send(name: string, fields: object): void {
      const event = Object.assign(new Event(name), { data: JSON.stringify(fields) });
      schedule(() => timers.has(this.timer) && this.dispatchEvent(event), world.delay);
    }

    close(): void {
      timers.delete(this.timer);
    }
  }
  const elementOf = (id: string) => ({
    set textContent(text: string) {
      if (id === 'price') world.price = text;
      else world.isWarned = text.startsWith('disconnected');
    },
  });
  runInNewContext(withFollowStream(script), {
    URLSearchParams,
    AbortSignal,
    fetch: async () => {
      world.tokens++;
      return { ok: world.outage !== 'application' };
    },
    clearTimeout: timers.delete.bind(timers),
    EventSource,
    addEventListener: window.addEventListener.bind(window),
    removeEventListener: window.removeEventListener.bind(window),
    document: { getElementById: elementOf },
    performance: { now: () => now + world.pageClock },
    setTimeout: schedule,
    setInterval: (run: () => void, ms: number) => schedule(run, ms, ms),
    clearInterval: timers.delete.bind(timers),
  });
  return world;
}

test('the page warns while its link is late, and recovers', async () => {
  const page = load();
  for (; page.delay < 9000; page.delay += 1000) await page.advance(5000);
  assert.deepEqual([page.opened, page.isWarned], [1, false]);
  for (; page.delay < 20_000; page.delay += 1000) await page.advance(5000);
  assert.equal(page.isWarned, true);
  page.delay = 0;
  // A late attempt may have just begun. It fails after 15 seconds, and the random pause is at most 30.
  await page.advance(50_000);
  assert.equal(page.isWarned, false);
});

test('the page frees its connection in the back/forward cache, and then reopens it once', async () => {
  const page = load();
  await page.advance(1000);
  page.window.dispatchEvent(new Event('pagehide'));
  page.window.dispatchEvent(new Event('pagehide'));
  assert.equal(page.isWarned, true);
  await page.advance(5000);
  assert.deepEqual([page.opened, page.isWarned], [2, false]);
});

test('the page reopens at most once when a clock jumps, and still notices silence', async () => {
  for (const clock of ['pageClock', 'dispatcherClock'] as const) {
    for (const jump of [HOUR, -HOUR, 12_000, -12_000]) {
      const page = load();
      await page.advance(12_000);
      page[clock] += jump;
      await page.advance(120_000);
      assert.ok(page.opened <= 2 && !page.isWarned, `${clock} ${jump}`);
      page.delay = Infinity;
      await page.advance(16_500);
      assert.equal(page.isWarned, true);
    }
  }
});

test('the page of docs/http.md marks a value from before a gap', async () => {
  const page = load();
  for (const [name, price] of [
    ['gap', 'unknown'],
    ['message', '7'],
    ['gap', '7 (may be outdated)'],
    ['message', '7'],
  ] as const) {
    page.send(name, { price: '7' });
    await page.advance(1000);
    assert.equal(page.price, price);
  }
});

test('a stream is reopened only for the user that the dispatcher has reported', async () => {
  const page = load();
  const userOf = () => new URL(page.url, 'http://localhost').searchParams.get('user');
  page.send('heartbeat', { time: page.dispatcherClock, user: 'jwt:ada' });
  await page.advance(6000);
  assert.equal(userOf(), null);
  page.window.dispatchEvent(new Event('pagehide'));
  await page.advance(5000);
  assert.deepEqual([page.opened, userOf()], [2, 'jwt:ada']);
});

const WITH_TOKEN = `addEventListener('stop', followStream('/stream', {}, { tokenUrl: '/cookie' }))`;

for (const outage of ['dispatcher', 'application', 'service']) {
  test(`the page backs off while the ${outage} fails, and retries quickly once it has recovered`, async () => {
    const page = load(WITH_TOKEN);
    await page.advance(1000);
    page.outage = outage;
    page.window.dispatchEvent(new Event('pagehide'));
    await page.advance(300_000);
    assert.ok(page.tokens > 10 && page.tokens <= 25, `${page.tokens} requests`);
    page.outage = '';
    await page.advance(32_000);
    const { opened } = page;
    page.window.dispatchEvent(new Event('pagehide'));
    await page.advance(2500);
    assert.equal(page.opened, opened + 1);
  });
}

test('a stream stays closed if it is stopped during the request for a token, while open or in a pause', async () => {
  for (const [ms, outage] of [
    [0, ''],
    [5000, ''],
    [5000, 'dispatcher'],
  ] as const) {
    const page = load(WITH_TOKEN);
    page.outage = outage;
    if (ms > 0) await page.advance(ms);
    page.window.dispatchEvent(new Event('stop'));
    const { opened } = page;
    page.delay = Infinity;
    await page.advance(60_000);
    assert.equal(page.opened, opened);
  }
});
