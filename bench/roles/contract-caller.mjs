// Makes or answers calls with five fields, through a contract or through the plain SDKs.
import { connect as connectProvider } from '@trunkline/contract/publisher';
import { connect } from '@trunkline/contract/subscriber';
import { callRate } from '../lib/call-rate.mjs';
import { echoContract } from '../lib/echo-contract.mjs';

let request;

export async function answer({ url, code, isPlain }) {
  const provider = await connectProvider(url);
  if (isPlain) provider.plain.provideCall(code, ({ params }) => params);
  else provider.provideCall(echoContract(code).echo, ({ params }) => params);
}

export async function open({ url, code, isPlain }) {
  const client = await connect(url);
  const [caller, service] = isPlain ? [client.plain, code] : [client, echoContract(code).echo];
  request = async ({ id }) => {
    const params = { id, item: 'boots', status: 'placed', placedAt: '2027-01-01T00:00:00Z', cents: 1200 };
    return (await caller.request(service, { params })).json();
  };
}

export const measure = (window) => callRate(request, window);
