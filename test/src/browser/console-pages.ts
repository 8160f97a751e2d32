import type { InProcessDaemon } from '../support/in-process-daemon.js';
import type { ConsolePage } from './console-page.js';

export const PHONE = 390;
export const DESKTOP = 1400;

/** Opens each page of a `startConsoleDaemon` at each width, and checks its content, accessibility and layout. */
export async function checkEveryPage(
  page: ConsolePage,
  local: InProcessDaemon,
  widths: readonly number[],
): Promise<void> {
  const [watcher] = [...local.dispatcher.peers].find(([, { name }]) => name === 'watcher')!;
  const views: [string, RegExp][] = [
    ['#/', /Problems/],
    ['#/services', /Services 4[\s\S]*n{100}/],
    [
      '#/service?from=1001&to=1001',
      /Omitting userId would reduce the upstream subscriptions of service 1001 from \d+ to \d+/,
    ],
    ['#/streams?sort=-subscribers', /"symbol":"ACME"/],
    [
      `#/stream?code=1001&params=${encodeURIComponent('{"symbol":"ACME"}')}`,
      /feed[\s\S]*key == "ACME"[\s\S]*<img src=x/,
    ],
    ['#/sessions', /watcher/],
    [`#/session?id=${watcher}`, /watcher session[\s\S]*"symbol"/],
    ['#/providers', /feed/],
    ['#/queues', /Queues 1[\s\S]*jobs/],
    ['#/queue?code=4001', /Consumer groups[\s\S]*workers/],
    ['#/sources', /No sources are running/],
    ['#/events', /provider feed connected/],
    ['#/try', /Subscribe[\s\S]*curl -N/],
    ['#/audit', /Audit log/],
    ['#/configuration', /"probeAfter": "300ms"/],
  ];
  for (const [address, pattern] of views) {
    for (const width of widths) {
      await page.size(width, 800, width === PHONE);
      await page.go(address);
      await page.shows(pattern);
      await page.checkAccess(`${address} at ${width}`);
    }
  }
}
