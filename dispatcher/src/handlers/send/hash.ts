import type { RequestView, SendHandler } from '../handlers.js';

/**
 * Selects the same provider for the same params while that provider is available. Uses rendezvous hashing, so a
 * provider that joins or leaves moves only its own share of the requests.
 */
export const hash: SendHandler = {
  choose(request, up) {
    let best = up[0]!;
    let highest = -1;
    for (const provider of up) {
      const points = score(request, provider.id);
      if (points > highest) {
        best = provider;
        highest = points;
      }
    }
    return [best];
  },
};

/**
 * Hashes the service code, params and provider ID with FNV-1a. A final mixing step compensates for FNV's poor diffusion
 * of the last bytes.
 */
function score(request: RequestView, id: string): number {
  let state = 0x811c9dc5 ^ request.code;
  for (const text of [request.params, '\0', id]) {
    for (let index = 0; index < text.length; index++) {
      state = Math.imul(state ^ text.charCodeAt(index), 0x01000193);
    }
  }
  state = Math.imul(state ^ (state >>> 16), 0x85ebca6b);
  state = Math.imul(state ^ (state >>> 13), 0xc2b2ae35);
  return (state ^ (state >>> 16)) >>> 0;
}
