import { type Address, isLoopback } from '@trunkline/proto/internal';

const everyInterface = new Set(['*', '0.0.0.0', '::']);

/** Whether two listen addresses conflict. Host names other than localhost are not resolved. */
export function conflicts(a: Address, b: Address): boolean {
  if (a.scheme === 'ipc' || b.scheme === 'ipc') return a.scheme === b.scheme && pathOf(a) === pathOf(b);
  if (a.port === 0 || a.port !== b.port) return false;
  return everyInterface.has(a.host) || everyInterface.has(b.host) || sameHost(a.host, b.host);
}

/**
 * Whether connecting to address `to` would reach the listener bound to `at`. For a wildcard listener, only loopback and
 * wildcard addresses are recognized.
 */
export function reaches(to: Address, at: Address): boolean {
  if (to.scheme === 'ipc' || at.scheme === 'ipc') return to.scheme === at.scheme && pathOf(to) === pathOf(at);
  if (at.port === 0 || at.port !== to.port) return false;
  return everyInterface.has(at.host) ? isLocal(to.host) : sameHost(to.host, at.host);
}

const pathOf = (address: Address): string => (address.scheme === 'ipc' ? address.path : '');

function sameHost(a: string, b: string): boolean {
  const [one, other] = [a.toLowerCase(), b.toLowerCase()];
  return one === other || ((one === 'localhost' || other === 'localhost') && isLocal(one) && isLocal(other));
}

/**
 * Whether a host always refers to the local machine. Connecting to a wildcard address also reaches the local machine.
 */
function isLocal(host: string): boolean {
  return isLoopback(host) || everyInterface.has(host);
}
