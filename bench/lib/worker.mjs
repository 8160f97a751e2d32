// Entry point of every client process: `node worker.mjs ROLE [CHECKOUT]`. Calls the functions of one role on request, and
// exits with the benchmark.
import { register } from 'node:module';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';

const [name, root] = process.argv.slice(2);
// Both builds of a comparison use the hooks, because registering them changes a client's speed by up to a fifth.
if (root) {
  register('./checkout-hooks.mjs', import.meta.url, {
    data: { parentURL: pathToFileURL(join(root, 'package.json')).href },
  });
}
const role = Promise.all([import(`../roles/${name}.mjs`), import('@trunkline/subscriber')]).then(([functions, sdk]) => {
  sdk.collectGarbageEarly?.();
  return functions;
});

process.on('disconnect', () => process.exit());
process.on('message', async ({ id, name, args }) => {
  try {
    process.send({ id, value: await (await role)[name](args) });
  } catch (error) {
    process.send({ id, error: error?.stack ?? String(error) });
  }
});
