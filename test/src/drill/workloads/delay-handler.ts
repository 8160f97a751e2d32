import { existsSync } from 'node:fs';
import { pathToFileURL } from 'node:url';
import type { ReturnHandler } from '@trunkline/dispatcher';

/** The module of the `delayed` workload. Like a user's module, it imports the package that runs the dispatcher. */
export default async function delay({ delayMs }: { delayMs: number }): Promise<ReturnHandler> {
  const installed = ['../../lib/dispatcher.js', '../../dispatcher/dist/index.js']
    .map((path) => new URL(path, pathToFileURL(process.argv[1]!)))
    .find(existsSync)!;
  const { returnHandler }: typeof import('@trunkline/dispatcher') = await import(installed.href);
  return returnHandler((lane) => (message) => lane.hold(message, delayMs), { hold: 'all' });
}
