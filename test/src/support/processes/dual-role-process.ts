// A process that subscribes and provides over one connection (rule 13).
import { connect as connectProvider, type Provider, type Subscription } from 'trunkline/publisher';
import { type Client, connect } from 'trunkline/subscriber';
import { type Seen, watch } from '../watch.js';
import { serve } from './serve.js';

let client: Client;
let provider: Provider;
let seen: Seen;
const active = new Set<Subscription>();

serve({
  async open(address: string, name: string) {
    client = await connect(address, { name, limits: { heartbeat: 500 } });
    provider = await connectProvider(client.connection);
  },
  provide(code: number) {
    provider.provide(code, (subscription) => {
      active.add(subscription);
      const timer = setInterval(() => subscription.respond({ from: code }), 10);
      return () => {
        clearInterval(timer);
        active.delete(subscription);
      };
    });
  },
  subscribe(code: number) {
    seen = watch(client.subscribe(code));
  },
  report: () => ({ seen, active: active.size }),
  closeClient: () => client.close(),
});
