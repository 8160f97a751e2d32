import { lookup } from 'node:dns/promises';
import { isHostName } from './address.js';

/**
 * Resolves a host to an IP address, rotating through a name's addresses on successive attempts. Undefined if the lookup
 * fails.
 */
export async function numericHost(host: string, attempts = 0): Promise<string | undefined> {
  if (!isHostName(host)) return host;
  const hosts = await lookUp(host);
  return hosts[attempts % hosts.length];
}

/**
 * Returns the IP addresses of a host name, or an empty list if the lookup fails. IPv4 addresses come first, so that a
 * listener and its clients choose the same address.
 */
async function lookUp(host: string): Promise<string[]> {
  try {
    const found = await lookup(host, { all: true, verbatim: true });
    return [...found].sort((a, b) => a.family - b.family).map((entry) => entry.address);
  } catch {
    return [];
  }
}
