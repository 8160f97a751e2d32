import { mkdirSync, renameSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import type { TestContext } from 'node:test';
import { temporaryFolder } from '../support/cli-daemon.js';
import { POLL_INTERVAL, startApi } from './harness.js';

export const BROKEN = 'export default () => ({\n  message: () => ({ body: 1 } ;';

/** A module whose messages are the value of an expression. */
export const answering = (expression: string, imports = '') =>
  `${imports}\nexport default (context) => ({ message: () => ({ body: ${expression} }) });`;

/** A folder for modules, and an API whose answer changes with every poll. */
export async function moduleProject(t: TestContext) {
  const folder = temporaryFolder(t);
  let count = 0;
  const api = await startApi(t, (_, response) => response.end(`${++count}`));
  return {
    folder,
    api,
    write(name: string, text: string): string {
      const path = join(folder, name);
      mkdirSync(dirname(path), { recursive: true });
      writeFileSync(`${path}.new`, text);
      renameSync(`${path}.new`, path);
      return path;
    },
    source: (module: string, more = {}) => ({
      http: api.url,
      budget: '1000/1s',
      module: join(folder, module),
      ...more,
    }),
    services: (...names: string[]) =>
      names.map((name, at) => ({ code: at + 1, source: { name, path: `/${name}`, every: POLL_INTERVAL } })),
  };
}
