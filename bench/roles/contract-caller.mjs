// Makes or answers calls with five fields, through a contract or through the plain SDKs.
import { call, defineContract } from '@trunkline/contract';
import { connect as connectProvider } from '@trunkline/contract/publisher';
import { connect } from '@trunkline/contract/subscriber';
import * as z from 'zod';
import { callRate } from '../lib/call-rate.mjs';

const Order = z.object({
  id: z.int(),
  item: z.string().min(1),
  status: z.enum(['placed', 'shipped']),
  placedAt: z.iso.datetime(),
  cents: z.int().positive(),
});
const serviceOf = (code) => defineContract({ echo: call(code, { params: Order, body: Order }) }).echo;

let request;

export async function answer({ url, code, isPlain }) {
  const provider = await connectProvider(url);
  if (isPlain) provider.plain.provideCall(code, ({ params }) => params);
  else provider.provideCall(serviceOf(code), ({ params }) => params);
}

export async function open({ url, code, isPlain }) {
  const client = await connect(url);
  const [caller, service] = isPlain ? [client.plain, code] : [client, serviceOf(code)];
  request = async ({ id }) => {
    const params = { id, item: 'boots', status: 'placed', placedAt: '2027-01-01T00:00:00Z', cents: 1200 };
    return (await caller.request(service, { params })).json();
  };
}

export const measure = (window) => callRate(request, window);
