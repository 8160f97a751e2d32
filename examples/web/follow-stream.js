// Follows a Trunkline stream with a plain EventSource. Copy this file to your site.
//
// On its own, an EventSource gives up after an error status, such as a proxy's 502, and does not notice a connection
// that has fallen silent or is far behind.

/** The stream is reopened when its newest heartbeat was sent this many milliseconds ago. */
const MAX_LAG = 15_000;
/** The pause before a retry doubles from the first value to the second, in milliseconds. */
const FIRST_PAUSE = 1000;
const LONGEST_PAUSE = 30_000;

/**
 * Opens a stream, and resumes it after every failure. If another user has logged in meanwhile, the stream ends with the
 * code UNAUTHENTICATED, and the page must discard its data.
 *
 * @param url The stream's URL, with its params.
 * @param listeners Functions by event name: message, removed, gap, snapshot, status and end. Each receives the parsed
 *   data and the ID of the position. While there is no connection, the status has the state "disconnected".
 * @param options.after The ID after which to start, such as one that was saved before a reload.
 * @param options.tokenUrl A route of your application that sets the token's cookie. It is fetched before each attempt.
 * @returns A function that closes the stream for good.
 */
export function followStream(url, listeners, { after = '', tokenUrl } = {}) {
  let pause = FIRST_PAUSE;
  /** The stream's user, as the dispatcher has reported it. */
  let user;
  /** Cancels whatever is in progress: the request for a token, the stream or the pause. */
  let cancel;

  async function connect() {
    if (tokenUrl === undefined) return open();
    let isCancelled = false;
    cancel = () => {
      isCancelled = true;
    };
    const response = await fetch(tokenUrl, { signal: AbortSignal.timeout(MAX_LAG) }).catch(() => undefined);
    if (isCancelled) return;
    if (response?.ok) open();
    else retry(response?.status === 401 ? 'logged out' : 'no token');
  }

  function open() {
    const query = new URLSearchParams({ heartbeat: '5s', after, ...(user && { user }) });
    const source = new EventSource(`${url}${url.includes('?') ? '&' : '?'}${query}`);
    source.addEventListener('heartbeat', ({ data }) => {
      user ??= JSON.parse(data).user;
    });
    const fail = () => retry('no connection');
    const stopWatching = watchHeartbeats(source, fail);
    source.onerror = fail;
    // A page in the back/forward cache would keep its connection.
    addEventListener('pagehide', fail);
    cancel = () => {
      removeEventListener('pagehide', fail);
      stopWatching();
      source.close();
    };
    for (const name of ['message', 'removed', 'gap', 'snapshot', 'position', 'status', 'end']) {
      source.addEventListener(name, receive);
    }
  }

  function receive({ type, data, lastEventId }) {
    after = lastEventId || after;
    const fields = JSON.parse(data);
    // Only a stream that works ends the backoff. An overloaded dispatcher also answers with status 200.
    if (type === 'status' && fields.state === 'live') pause = FIRST_PAUSE;
    if (type === 'end' && fields.retryable) return retry(fields.message);
    if (type === 'end') cancel();
    listeners[type]?.(fields, after);
  }

  function retry(reason) {
    cancel();
    // The random factor keeps all pages from returning at the same moment.
    const timer = setTimeout(connect, pause * (0.5 + Math.random() / 2));
    cancel = () => clearTimeout(timer);
    pause = Math.min(2 * pause, LONGEST_PAUSE);
    listeners.status?.({ state: 'disconnected', reason }, after);
  }

  connect();
  return () => cancel();
}

/** Calls `onLate` if the heartbeats stop or fall behind. Returns a function that stops watching. */
function watchHeartbeats(source, onLate) {
  let deadline = performance.now() + MAX_LAG;
  let previous;
  source.addEventListener('heartbeat', ({ data }) => {
    // The deadline moves by the time that has passed at the dispatcher, so the two clocks need not agree.
    const { time } = JSON.parse(data);
    const elapsed = time - (previous ?? time);
    previous = time;
    deadline = Math.min(deadline + elapsed, performance.now() + MAX_LAG);
  });
  const timer = setInterval(() => {
    if (performance.now() > deadline) onLate();
  }, 1000);
  return () => clearInterval(timer);
}
