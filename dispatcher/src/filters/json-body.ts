import { readJson } from '@trunkline/proto/internal';

/** Parses a message body for filters, keeping large integers exact. Returns undefined if the body is not JSON. */
export function parseJsonBody(bytes: Uint8Array): unknown {
  try {
    return readJson(bytes);
  } catch {
    return undefined;
  }
}
