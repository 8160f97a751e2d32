import { type SyntheticEvent, use, useState } from 'react';
import type { CommandResult, UseCommandResult } from 'trunkline/react';
import { User } from './session.tsx';

type Command = Omit<UseCommandResult, 'run'>;

/** Returns a sentence for the user, or an empty one if the command has no problem. */
export function problemOf({ status, error, issues }: Command): string {
  // This advice needs `idempotent: true` in the contract. Without it, a repeat runs nothing, so tell the user to check the
  // list, and call `reset()` before they send the command again.
  if (status === 'unknown') return 'This may have been saved. Try again: it will not be saved twice.';
  if (status !== 'failed') return '';
  if (issues.length > 0) return issues.map((issue) => issue.message).join(' ');
  if (error?.code === 'REFUSED') return error.message;
  if (error?.code === 'FORBIDDEN') return 'You are not allowed to do this.';
  return 'This was not saved. Please try again.';
}

interface Props {
  /** Distinguishes the form from all others. */
  id: string;
  label: string;
  button: string;
  command: Command;
  send(text: string): Promise<CommandResult>;
}

/** A form with one field, which keeps its text until the command is done. */
export function Form({ id, label, button, command, send }: Props) {
  // The hook forgets its command at a reload or unmount, so the text is stored until the command is done.
  const slot = JSON.stringify([use(User), id]);
  const [text, setText] = useState(() => sessionStorage.getItem(slot) ?? '');
  const isUnconfirmed = command.status === 'idle' && Boolean(sessionStorage.getItem(slot));

  function edit(text: string) {
    sessionStorage.removeItem(slot);
    setText(text);
    // An edited text is a new command, even if it equals one with an unknown outcome.
    command.reset();
  }

  async function submit(event: SyntheticEvent) {
    event.preventDefault();
    sessionStorage.setItem(slot, text);
    const { status } = await send(text);
    if (status === 'done') edit('');
  }

  return (
    <form onSubmit={submit}>
      <input
        aria-label={label}
        placeholder={label}
        value={text}
        readOnly={command.status === 'pending'}
        onChange={(event) => edit(event.target.value)}
      />
      <button type="submit" disabled={command.status === 'pending'}>
        {button}
      </button>
      <p role="alert">
        {isUnconfirmed ? 'This was not confirmed. Check the list before you send it again.' : problemOf(command)}
      </p>
    </form>
  );
}
