import { useEffect, useState } from 'react';

/**
 * React hook that returns the latest message of a service, or undefined until the first message arrives. Create one
 * `client` with `connect` for the whole page, then call `useService(client, 1001, { symbol: 'ACME' })`.
 */
export function useService(client, code, params, filter = '') {
  const [value, setValue] = useState();
  // Compare params by value, so that a new but equal object does not resubscribe.
  const text = JSON.stringify(params ?? null);
  useEffect(() => {
    setValue(undefined);
    const options = { filter, ...(text === 'null' ? {} : { params: JSON.parse(text) }) };
    const subscription = client.subscribe(code, options, (message) => setValue(message.json()));
    subscription.on('error', (error) => console.error(`service ${code}:`, error));
    return () => void subscription.close();
  }, [client, code, text, filter]);
  return value;
}
