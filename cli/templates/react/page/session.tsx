import { createContext, type ReactNode, useState } from 'react';
import { TrunklineProvider } from 'trunkline/contract/react';
import { announceLogout, useLoginEnd } from './login-end.ts';

/** The user who is logged in. It is empty until the first token has arrived. */
export const User = createContext('');

/** Connects its children as the user who is logged in. */
export function Session({ children }: { children: ReactNode }) {
  const [user, setUser] = useState('');
  const hasEnded = useLoginEnd(user);

  // Called for each connection, and again before a token expires. After an exception, it is retried.
  async function token(): Promise<string> {
    const response = await fetch('/api/session');
    if (response.status === 401) location.assign('/login');
    if (!response.ok) throw new Error(`/api/session answered ${response.status}`);
    const session: { user: string; token: string } = await response.json();
    setUser(session.user);
    return session.token;
  }

  if (hasEnded) return <a href="/">Your session has ended. Continue</a>;

  // The key discards the children's state if a new token belongs to another user.
  return (
    <TrunklineProvider key={user} address="/trunkline" token={token}>
      <header>
        <h1>{document.title}</h1>
        <form method="post" action="/logout" onSubmit={announceLogout}>
          {user} <button type="submit">Log out</button>
        </form>
      </header>
      <main>
        <User value={user}>{children}</User>
      </main>
    </TrunklineProvider>
  );
}
