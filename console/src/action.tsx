import type { ComponentChildren } from 'preact';
import { useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks';

interface ActionProps {
  /** What stands on the button. */
  readonly name: string;
  /** What it will hit, in words. */
  readonly question: ComponentChildren;
  /** Does it, and says what came of it. */
  readonly run: () => Promise<string>;
}

interface AskedAction extends ActionProps {
  readonly button: object;
  /** What stood on the button when it was pressed. */
  readonly label: string;
  /** Set from the confirmation on; without a text until the answer is there. */
  readonly result?: { readonly text: string; readonly failed: boolean };
}

/** The page has one dialog, which outlives its button: an action may take away what its button belongs to. */
let asked: AskedAction | undefined;
let draw: (action: AskedAction | undefined) => void = () => {};

function ask(action: AskedAction | undefined): void {
  asked = action;
  draw(action);
}

const isAsking = (button: object): boolean => asked?.button === button && asked.result === undefined;

/** A button that asks back, and tells what came of it. */
export function Action(props: ActionProps) {
  const button = useRef<HTMLButtonElement>(null);
  useLayoutEffect(() => {
    if (isAsking(button)) ask({ ...asked!, ...props });
  });
  useLayoutEffect(
    () => () => {
      if (isAsking(button)) ask(undefined);
    },
    [],
  );
  return (
    <button type="button" ref={button} onClick={() => ask({ ...props, button, label: props.name })}>
      {props.name}
    </button>
  );
}

async function confirm(action: AskedAction): Promise<void> {
  const running = { ...action, result: { text: '', failed: false } };
  ask(running);
  const result = await action.run().then(
    (text) => ({ text, failed: false }),
    (error: Error) => ({ text: error.message, failed: true }),
  );
  if (asked === running) ask({ ...action, result });
}

/** The question of the action that was pressed, and then its result. */
export function ActionDialog() {
  const [action, setAction] = useState(asked);
  const dialog = useRef<HTMLDialogElement>(null);
  const isOpen = action !== undefined;
  draw = setAction;
  useLayoutEffect(() => {
    if (isOpen) dialog.current?.showModal();
  }, [isOpen]);
  useEffect(() => {
    const close = () => ask(undefined);
    addEventListener('hashchange', close);
    return () => removeEventListener('hashchange', close);
  }, []);
  if (action === undefined) return null;
  const leave = () => {
    // brings the focus back to the button
    dialog.current?.close();
    ask(undefined);
  };
  // the browser tells it later, when the next question may be open
  const closed = (event: Event) => {
    if (event.currentTarget === dialog.current) ask(undefined);
  };
  const { name, label, question, result } = action;
  const text = result?.text ?? '';
  return (
    <dialog ref={dialog} onClose={closed} aria-label={label}>
      {text === '' && <div class="question">{question}</div>}
      <output class={result?.failed ? 'alarm' : ''}>{text}</output>
      <div class="buttons">
        {text === '' && (
          <button type="button" class="strong" disabled={result !== undefined} onClick={() => void confirm(action)}>
            {name}
          </button>
        )}
        <button type="button" onClick={leave}>
          {text === '' ? 'Cancel' : 'Close'}
        </button>
      </div>
    </dialog>
  );
}
