/** Prefix that distinguishes an upstream dispatcher from an ordinary provider with the same address. */
const PREFIX = 'dispatcher ';

/** Returns the name of an upstream dispatcher as listed in `ServiceDefinition.providers`. */
export const relayName = (address: string): string => PREFIX + address;

/** Parses a provider name into its address and whether it names an upstream dispatcher. */
export function parseProviderName(provider: string): { readonly address: string; readonly isRelay: boolean } {
  const isRelay = provider.startsWith(PREFIX);
  return { address: isRelay ? provider.slice(PREFIX.length) : provider, isRelay };
}
