import { useEffect, useState } from 'react';
import { useClient } from 'trunkline/react';
import { command, isOutcomeUnknown, TrunklineError } from 'trunkline/subscriber';

type Order = { account: string; item: string };
type State = { step: 'ready' | 'busy' | 'placed' | 'unknown'; text: string; execution: string };

const placed = (execution: string): State => ({ step: 'placed', text: 'Thank you for your order.', execution });
const notPlaced = (execution: string, reason: string): State => ({
  step: 'ready',
  text: `Not ordered: ${reason}`,
  execution,
});
const unknown = (execution: string): State => ({
  step: 'unknown',
  text: 'Your order may have been placed.',
  execution,
});

export function Buy({ account, item }: Order) {
  const slot = JSON.stringify(['order', account, item]);
  // React's key gives each account and item its own state.
  return <BuyButton key={slot} slot={slot} account={account} item={item} />;
}

function BuyButton({ slot, account, item }: Order & { slot: string }) {
  const client = useClient();
  const [state, setState] = useState<State>({ step: 'ready', text: '', execution: '' });

  useEffect(() => {
    const execution = sessionStorage.getItem(slot);
    if (execution) setState((state) => (state.step === 'ready' ? unknown(execution) : state));
  }, [slot]);
  // Forget the key only once the user has seen the result, which an unmounted component never shows.
  useEffect(() => {
    if (state.step !== 'unknown' && sessionStorage.getItem(slot) === state.execution) sessionStorage.removeItem(slot);
  }, [slot, state]);

  function settle(execution: string, reason = 'please try again'): Promise<State> {
    return client!.request(1132, { params: { account, execution } }).then(
      (answer) => (answer.json() ? placed(execution) : notPlaced(execution, reason)),
      () => unknown(execution),
    );
  }

  async function buy(): Promise<State> {
    const earlier = sessionStorage.getItem(slot); // Another button for this item may be waiting.
    if (earlier) return unknown(earlier);
    const execution = crypto.randomUUID(); // Needs HTTPS or localhost.
    sessionStorage.setItem(slot, execution);
    try {
      await command(client!, 1131, { params: { account, item }, execution });
      return placed(execution);
    } catch (error) {
      if (!(error instanceof TrunklineError) || isOutcomeUnknown(error)) return settle(execution);
      if (error.retryable || ['REFUSED', 'PARAMS_INVALID', 'FORBIDDEN'].includes(error.code))
        return notPlaced(execution, error.message);
      // The handler may have failed after its commit.
      return settle(execution, error.message);
    }
  }

  async function click() {
    setState({ step: 'busy', text: '', execution: '' });
    setState(await (state.step === 'unknown' ? settle(state.execution) : buy()));
  }

  const isDisabled = !client || state.step === 'busy' || state.step === 'placed';
  return (
    <p>
      <button type="button" disabled={isDisabled} onClick={click}>
        {state.step === 'unknown' ? 'Check my order' : 'Buy'}
      </button>{' '}
      {state.text}
    </p>
  );
}
