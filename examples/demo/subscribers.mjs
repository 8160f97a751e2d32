// The demo's subscribers. Each uses a separate connection, as independent applications would.

const every = (intervalMs) => ({ intervalMs });

const definitions = (log) => [
  // The same request with three filters results in one upstream subscription and three lanes.
  { name: 'cpu', code: 2001, options: { params: every(1000), filter: 'key == "all"' } },
  { name: 'busy cores', code: 2001, options: { params: every(1000), filter: 'key != "all" && attrs.busy >= 25.0' } },
  { name: 'every core', code: 2001, options: { params: every(1000), filter: 'key != "all"' } },
  // Subscribers with the same request and filter also share a lane.
  { name: 'memory 1', code: 2002, options: { params: every(1000) } },
  { name: 'memory 2', code: 2002, options: { params: every(1000) } },
  { name: 'load', code: 2003, options: { params: every(500) } },
  { name: 'disks', code: 2004, options: { params: every(1000) } },
  // Sampled five times per second, but conflated to the latest value per interface once per second.
  { name: 'network', code: 2005, options: { params: every(200), return: 'latest', rate: 1 } },
  // A different interval is a different request, with its own upstream subscription.
  { name: 'slow network', code: 2005, options: { params: every(2000), filter: 'attrs.receivedBytes > 0.0' } },
  // A group shares the work: each log line goes to one of the two members.
  { name: 'log reader 1', code: 2101, options: { params: { path: log }, return: 'group', group: 'readers' } },
  { name: 'log reader 2', code: 2101, options: { params: { path: log }, return: 'group', group: 'readers' } },
];

/**
 * Starts all subscribers. `open` creates a client for each, and `print` receives a line for every status, gap and error.
 */
export function startSubscribers(open, log, print) {
  return Promise.all(
    definitions(log).map(async ({ name, code, options }) => {
      const client = await open(name);
      const subscriber = { name, code, state: 'pending', messages: 0, last: '', subscription: undefined };
      const report = (text) => {
        subscriber.last = text;
        print(`${name}: ${text}`);
      };
      const subscription = client.subscribe(code, options, (message) => {
        subscriber.messages++;
        subscriber.last = `${message.key === '' ? '' : `${message.key} `}${message.text()}`;
      });
      subscription.on('status', ({ state, reason }) => {
        subscriber.state = state;
        if (state !== 'ended') report(`is ${state}${reason === '' ? '' : ` (${reason})`}`);
      });
      subscription.on('gap', ({ count, reason }) => report(`missed ${count} (${reason})`));
      subscription.on('error', (error) => report(`${error.code}: ${error.message}`));
      subscription.on('end', ({ code: reason }) => {
        if (reason !== 'CLOSED') report(`ended: ${reason}`);
      });
      subscriber.subscription = subscription;
      return subscriber;
    }),
  );
}
