import { loadSystem } from '../lib/system.mjs';

let client;
let sendsCommands = false;
let id = 0;

export async function open({ system, url, serves }) {
  sendsCommands = serves === 'commands';
  client = await (await loadSystem(system)).connect(url);
}

/** Answers every request with the ID in its params. */
export async function answer() {
  await client.answer(({ id }) => ({ id }));
}

/** Keeps `inFlight` requests with distinct params open for `ms`, and returns their number and rate. */
export async function measure({ inFlight, ms }) {
  const request = await (sendsCommands ? client.commander() : client.requester());
  const begin = performance.now();
  let count = 0;
  const loop = async () => {
    for (; performance.now() < begin + ms; count++) {
      const params = { id: id++ };
      if ((await request(params)).id !== params.id) throw new Error(`request ${params.id} got another answer`);
    }
  };
  await Promise.all(Array.from({ length: inFlight }, loop));
  return { count, rate: (1000 * count) / (performance.now() - begin) };
}
