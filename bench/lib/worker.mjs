// Entry point of every client process. Calls the functions of one role on request, and exits with the benchmark.
import { collectGarbageEarly } from '@trunkline/subscriber';

collectGarbageEarly();
const role = await import(`../roles/${process.argv[2]}.mjs`);

process.on('disconnect', () => process.exit());
process.on('message', async ({ id, name, args }) => {
  try {
    process.send({ id, value: await role[name](args) });
  } catch (error) {
    process.send({ id, error: error?.stack ?? String(error) });
  }
});
