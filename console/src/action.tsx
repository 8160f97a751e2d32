import type { ComponentChildren } from 'preact';
import { useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks';
import { useLink } from './dispatcher.js';

interface ActionProps<Subject> {
  /** Label of the button. */
  readonly name: string;
  /**
   * Reads the object of the action from the dispatcher, and rejects if it is gone. The dialog keeps the function with
   * which it opened, so it stays with that object.
   */
  readonly read?: () => Promise<Subject>;
  /** Set if `read` is too costly to repeat while the dialog is open. */
  readonly readsOnce?: true;
  /** Confirmation text that describes what the action affects. */
  readonly question: ComponentChildren | ((subject: Subject) => ComponentChildren);
  /** Runs the action and resolves to a result message. */
  readonly run: (subject: Subject) => Promise<string>;
}

/** Time between two readings of a dialog's object, in milliseconds. */
const REREAD_MS = 1000;

type Reading =
  | { readonly kind: 'pending' }
  | { readonly kind: 'read'; readonly subject: unknown }
  | { readonly kind: 'failed'; readonly reason: string };

interface PendingAction extends ActionProps<unknown> {
  readonly reading: Reading;
  readonly button: object;
  /** The button's label at the time it was pressed. */
  readonly label: string;
  /** Outcome of the action. Set, with empty text, when the user confirms, and filled in when the action completes. */
  readonly result?: { readonly text: string; readonly failed: boolean };
}

/**
 * The action shown in the page's single dialog. The dialog outlives its button, because an action can remove the
 * button's row.
 */
let current: PendingAction | undefined;
let draw: (action: PendingAction | undefined) => void = () => {};

function showDialog(action: PendingAction | undefined): void {
  current = action;
  draw(action);
}

const isAsking = (button: object): boolean => current?.button === button && current.result === undefined;

/** A button that asks for confirmation, runs an action and shows the result. */
export function Action<Subject = undefined>(given: ActionProps<Subject>) {
  const { read, ...props } = given as ActionProps<unknown>;
  const button = useRef<HTMLButtonElement>(null);
  useLayoutEffect(() => {
    if (isAsking(button)) showDialog({ ...current!, ...props });
  });
  useLayoutEffect(
    () => () => {
      if (isAsking(button)) showDialog(undefined);
    },
    [],
  );
  const open = () => {
    const reading: Reading = read === undefined ? { kind: 'read', subject: undefined } : { kind: 'pending' };
    showDialog({ ...props, ...(read && { read }), reading, button, label: props.name });
  };
  return (
    <button type="button" ref={button} onClick={open}>
      {props.name}
    </button>
  );
}

/** Keeps the figures of the open dialog current, and withdraws them while the dispatcher is out of reach. */
function useReading(action: PendingAction | undefined, isConnected: boolean): void {
  const read = action?.result === undefined ? action?.read : undefined;
  useLayoutEffect(() => {
    if (read === undefined) return undefined;
    let isActive = true;
    let timer: ReturnType<typeof setTimeout> | undefined;
    const show = (reading: Reading) => {
      if (isActive && current?.read === read) showDialog({ ...current, reading });
    };
    const refresh = async () => {
      await read().then(
        (subject) => show({ kind: 'read', subject }),
        (error: Error) => show({ kind: 'failed', reason: error.message }),
      );
      if (isActive && !action?.readsOnce) timer = setTimeout(refresh, REREAD_MS);
    };
    if (isConnected) void refresh();
    else show({ kind: 'failed', reason: 'The console is not connected to the dispatcher.' });
    return () => {
      isActive = false;
      clearTimeout(timer);
    };
  }, [read, isConnected]);
}

async function confirm(action: PendingAction, subject: unknown): Promise<void> {
  const running = { ...action, result: { text: '', failed: false } };
  showDialog(running);
  const result = await action.run(subject).then(
    (text) => ({ text, failed: false }),
    (error: Error) => ({ text: error.message, failed: true }),
  );
  if (current === running) showDialog({ ...action, result });
}

/** The Enter key that has opened a dialog may still be held down. */
function ignoreHeldEnter(event: KeyboardEvent): void {
  if (event.repeat && event.key === 'Enter') event.preventDefault();
}

/** The modal dialog that shows the confirmation text of an action, and then its result. */
export function ActionDialog() {
  const [action, setAction] = useState<PendingAction | undefined>(undefined);
  const dialog = useRef<HTMLDialogElement>(null);
  const isOpen = action !== undefined;
  draw = setAction;
  useReading(action, useLink().kind === 'connected');
  useLayoutEffect(() => {
    if (isOpen) dialog.current?.showModal();
  }, [isOpen]);
  useEffect(() => {
    const close = () => showDialog(undefined);
    addEventListener('hashchange', close);
    return () => removeEventListener('hashchange', close);
  }, []);
  if (action === undefined) return null;
  const leave = () => {
    // Closing the dialog returns the focus to the button.
    dialog.current?.close();
    showDialog(undefined);
  };
  // The `close` event fires asynchronously, when the dialog of another action may already be open.
  const closed = (event: Event) => {
    if (event.currentTarget === dialog.current) showDialog(undefined);
  };
  const { name, label, question, reading, result } = action;
  const text = result?.text ?? (reading.kind === 'failed' ? reading.reason : '');
  return (
    <dialog ref={dialog} onClose={closed} onKeyDown={ignoreHeldEnter} aria-label={label}>
      {text === '' && (
        <div class="question">
          {reading.kind !== 'read' ? (
            <p class="quiet">Reading…</p>
          ) : typeof question === 'function' ? (
            question(reading.subject)
          ) : (
            question
          )}
        </div>
      )}
      <output class={result?.failed || reading.kind === 'failed' ? 'alarm' : ''}>{text}</output>
      <div class="buttons">
        {/* A dialog focuses its first control, which must not be the one that confirms. */}
        <button type="button" onClick={leave}>
          {text === '' ? 'Cancel' : 'Close'}
        </button>
        {text === '' && reading.kind === 'read' && (
          <button
            type="button"
            class="strong"
            disabled={result !== undefined}
            onClick={() => void confirm(action, reading.subject)}
          >
            {name}
          </button>
        )}
      </div>
    </dialog>
  );
}
