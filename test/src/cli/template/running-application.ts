// Runs the template's page, login and backend in this process, with the repository's libraries and without Vite.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { pathToFileURL } from 'node:url';
import { type Middleware, startSite } from '../../browser/react-site.js';
import { createApplication } from './application.js';

/** @param items The shipped orders of the team "Office", whose only member is Ada. */
export async function runApplication(t: TestContext, items: readonly string[]) {
  // Hooks run in order, and the folder must outlast the servers.
  const servers = new AsyncDisposableStack();
  t.after(() => servers.disposeAsync());
  const folder = await createApplication(t);
  const load = (path: string) => import(pathToFileURL(join(folder, path)).href);
  const cwd = process.cwd();
  process.chdir(folder);
  const { daemon, backendToken, tokenFor } = await (await load('dev/dispatcher.ts')).startDispatcher('data');
  process.chdir(cwd);
  servers.defer(() => daemon.stop());

  const [{ openDatabase }, { serve }] = [await load('backend/database.ts'), await load('backend/services.ts')];
  const database = openDatabase(folder);
  const team = database.addTeam('Office', 'ada', 'first');
  for (const item of items) database.markShipped(database.addOrder({ team, user: 'ada', execution: item, item }));
  let running = await serve(daemon.address, backendToken, database);
  const backend = {
    stop: (): Promise<void> => running.stop(),
    async start() {
      running = await serve(daemon.address, backendToken, openDatabase(folder));
    },
  };
  servers.defer(backend.stop);

  const site = await startSite(t, [`import ${JSON.stringify(join(folder, 'page/main.tsx'))};`]);
  site.target.port = Number(new URL(daemon.httpAddress).port);
  const read = (path: string) => readFileSync(join(folder, path), 'utf8');
  const index = read('index.html').replace('/page/main.tsx', '/0.js');
  site.middlewares.push(({ url }, response, next) => {
    if (url === '/') response.writeHead(200, { 'content-type': 'text/html' }).end(index);
    else if (url === '/page/style.css') response.writeHead(200, { 'content-type': 'text/css' }).end(read(url));
    else next();
  });
  const middlewares = { use: (middleware: Middleware) => site.middlewares.push(middleware) };
  (await load('dev/login.ts')).developmentLogin(tokenFor).configureServer({ middlewares });

  return { site, daemon, backend };
}
