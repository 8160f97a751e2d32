import { useEffect, useState } from 'react';
import { flushSync } from 'react-dom';

/** Carries the name of the user who is logged in, or an empty one after a logout, to the other tabs. */
const otherTabs = new BroadcastChannel('login');

const postLogout = () => otherTabs.postMessage('');

/** Tells the other tabs once the logout form has been answered, which is when this page is left. */
export const announceLogout = () => addEventListener('pagehide', postLogout, { once: true });

/** The answer to the form may have been an error, so only the server knows whether the login has ended. */
async function isLoggedOut(): Promise<boolean> {
  const response = await fetch('/api/session').catch(() => undefined);
  return response?.status === 401;
}

/**
 * Whether the page must discard its user's data. A token outlasts a logout, so the connection stays open.
 * @param user Empty until the page knows its user.
 */
export function useLoginEnd(user: string): boolean {
  const [hasEnded, setEnded] = useState(false);

  useEffect(() => {
    const effect = new AbortController();
    const { signal } = effect;
    const onMessage = async ({ data: current }: MessageEvent<string>) => {
      if (current === '' ? await isLoggedOut() : user !== '' && current !== user) setEnded(true);
    };
    otherTabs.addEventListener('message', onMessage, { signal });
    if (user !== '') otherTabs.postMessage(user);
    // The Back button can restore this page as it was left, and for another user.
    addEventListener('pagehide', ({ persisted }) => persisted && flushSync(() => setEnded(true)), { signal });
    addEventListener('pageshow', ({ persisted }) => persisted && location.reload(), { signal });
    return () => effect.abort();
  }, [user]);

  return hasEnded;
}
