'use client';
import { type ReactNode, useEffect, useState } from 'react';
import { TrunklineProvider } from 'trunkline/react';

export default function Account({ children }: { children: ReactNode }) {
  const [isLoggedOut, setLoggedOut] = useState(false);
  useEffect(() => {
    const channel = new BroadcastChannel('logout');
    channel.onmessage = () => setLoggedOut(true);
    return () => channel.close();
  }, []);

  async function token() {
    const response = await fetch('/api/token');
    if (response.status === 401) setLoggedOut(true);
    if (!response.ok) throw new Error(`the token route answered ${response.status}`);
    return response.text();
  }
  async function logOut() {
    const response = await fetch('/api/logout', { method: 'POST' }).catch(() => undefined);
    if (response?.ok)
      new BroadcastChannel('logout').postMessage(''); // Reaches all tabs, including this one.
    else alert('You are still logged in. Try again.');
  }

  if (isLoggedOut) return <a href="/login">Log in</a>;
  return (
    <TrunklineProvider address="ws://127.0.0.1:7480" token={token}>
      <button type="button" onClick={logOut}>
        Log out
      </button>
      {children}
    </TrunklineProvider>
  );
}
