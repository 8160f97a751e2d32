import { useEffect, useSyncExternalStore } from 'react';
import { useCommand, useTable } from 'trunkline/contract/react';
import contract from '../contract.ts';
import { Form } from './form.tsx';
import { Members } from './members.tsx';
import { Orders } from './orders.tsx';
import { Status } from './status.tsx';

function onHashChange(listener: () => void) {
  addEventListener('hashchange', listener);
  return () => removeEventListener('hashchange', listener);
}

/** Lists the user's teams, and shows the one that the address names, as in `/#7`. */
export function Teams() {
  const teams = useTable(contract.teams);
  const create = useCommand(contract.createTeam);
  const sorted = [...teams.rows.values()].sort((a, b) => a.name.localeCompare(b.name));
  const named = useSyncExternalStore(onHashChange, () => location.hash.slice(1));
  const chosen = named || String(sorted[0]?.id ?? '');
  const team = teams.rows.get(chosen)?.id;

  // Once the address names the team, a change of the list cannot switch the page to another.
  useEffect(() => {
    if (chosen !== named) location.replace(`#${chosen}`);
  }, [chosen, named]);

  async function createAndOpen(name: string) {
    const result = await create.run({ name });
    if (result.status === 'done') location.assign(`#${result.value}`);
    return result;
  }

  return (
    <>
      <nav aria-label="Teams">
        {sorted.map(({ id, name }) => (
          <a key={id} href={`#${id}`} aria-current={id === team}>
            {name}
          </a>
        ))}
      </nav>
      <Status of={teams} />
      {team !== undefined && (
        <div key={team} className="columns">
          <Orders team={team} />
          <Members team={team} />
        </div>
      )}
      {team === undefined && teams.status === 'live' && (
        <p>{chosen === '' ? 'Create a team, or ask a member to add you.' : 'You are not a member of this team.'}</p>
      )}
      <section id="new-team">
        <h2>New team</h2>
        <Form id="create" label="Team name" button="Create" command={create} send={createAndOpen} />
      </section>
    </>
  );
}
