import { callRate } from '../lib/call-rate.mjs';
import { loadSystem } from '../lib/system.mjs';

let client;
let sendsCommands = false;

export async function open({ system, url, serves }) {
  sendsCommands = serves === 'commands';
  client = await (await loadSystem(system)).connect(url);
}

/** Answers every request with the ID in its params. */
export async function answer() {
  await client.answer(({ id }) => ({ id }));
}

export async function measure(window) {
  return callRate(await (sendsCommands ? client.commander() : client.requester()), window);
}
