import type { Overview, Trouble } from '@trunkline/dispatcher/internal';
import { CENTRALS } from './deployments.js';
import type { Problem } from './ledger.js';
import { LIST_EVERY_MS } from './promises.js';
import type { System } from './system.js';
import { WORKLOADS } from './workloads/index.js';

const AREA_OF = new Map(
  WORKLOADS.flatMap(({ area, services }) => services('', 0).map(({ code }) => [code, area] as const)),
);

function problemOf({ kind, text, code, where = '' }: Trouble): Problem {
  const codes = [code, ...(where.match(/\d+/g) ?? [])];
  // The filter of a row with many services names none.
  const isGeneral = where !== '' && codes.length === 1;
  const areas = isGeneral ? AREA_OF.values() : codes.flatMap((each) => AREA_OF.get(Number(each)) ?? []);
  return { kind, text, areas: [...new Set(areas)] };
}

/** Records the problem list of each dispatcher that answers, as an operator's console would show it. */
export function watchProblems(system: System): Disposable {
  const asking = new Set<string>();
  const ask = async (id: string) => {
    const askedAt = Date.now();
    asking.add(id);
    const answer = await system.api(id, 'overview').catch(() => undefined);
    asking.delete(id);
    if (answer === undefined) return;
    const problems = (JSON.parse(answer) as Overview).items
      .filter(({ severity }) => severity !== 'info')
      .map(problemOf);
    system.record({ type: 'listed', workload: 'problems', id, askedAt, hasClients: !CENTRALS.includes(id), problems });
  };
  return setInterval(() => {
    for (const name of system.deployment.dispatchers) if (!asking.has(name)) void ask(name);
  }, LIST_EVERY_MS);
}
