// Entry point of every client process: `node worker.mjs ROLE [CHECKOUT]`. Calls the functions of one role on request, and
// exits with the benchmark.
import { registerHooks } from 'node:module';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';

const [name, root] = process.argv.slice(2);
// Loads the SDKs of another checkout. Both builds of a comparison use the hook, because registering one can change
// a client's speed.
if (root) {
  const parentURL = pathToFileURL(join(root, 'package.json')).href;
  registerHooks({
    resolve(specifier, context, next) {
      const isOwnImport = specifier.startsWith('@trunkline/') && context.parentURL?.includes('/bench/');
      return next(specifier, isOwnImport ? { ...context, parentURL } : context);
    },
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
