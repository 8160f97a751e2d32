import type { SendHandler } from '../handlers.js';

/** Selects every available provider, including providers that connect later. Their responses are interleaved. */
export const all: SendHandler = {
  choose: (_request, up) => up,
  joins: true,
};
