import { useCommand, useTable } from 'trunkline/contract/react';
import contract from '../contract.ts';
import { Form, problemOf } from './form.tsx';
import { Status } from './status.tsx';

export function Members({ team }: { team: number }) {
  const members = useTable(contract.members, { team });
  const add = useCommand(contract.addMember);
  const names = [...members.rows.keys()].sort();
  return (
    <section id="members">
      <h2>Members</h2>
      <Form id={`add ${team}`} label="Name" button="Add" command={add} send={(name) => add.run({ team, name })} />
      <Status of={members} />
      <ul className={members.status}>
        {names.map((name) => (
          <Member key={name} team={team} name={name} />
        ))}
      </ul>
    </section>
  );
}

function Member({ team, name }: { team: number; name: string }) {
  const remove = useCommand(contract.removeMember);
  return (
    <li>
      <b>{name}</b>
      <button
        type="button"
        aria-label={`Remove ${name}`}
        disabled={remove.status === 'pending'}
        onClick={() => remove.run({ team, name })}
      >
        Remove
      </button>
      <p role="alert">{problemOf(remove)}</p>
    </li>
  );
}
