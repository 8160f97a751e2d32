// The settings whose differences would open the cluster or split a queue. All others may differ during a rollout.
import type { Configuration, ConfiguredQueue } from '../../routing/configuration.js';
import { requiresAuthentication } from '../../routing/plan/clients.js';
import type { Lease, Terms } from '../ports.js';
import { spans } from './owner-table.js';
import { joinedRanges, MAX_RANGES } from './served-codes.js';

export function termsOf(configuration: Configuration): Terms {
  const { cluster, queues } = configuration;
  const homes = cluster?.homes ?? (cluster?.home === undefined ? [] : [cluster.home]);
  const self = cluster?.node ?? '';
  return {
    authenticates: requiresAuthentication(configuration),
    homes,
    placed: codesOf(queues.filter(({ home }) => home === self)),
    unplaced: homes.includes(self) ? codesOf(queues.filter(({ home }) => home === undefined)) : [],
  };
}

const codesOf = (queues: readonly ConfiguredQueue[]): number[] =>
  joinedRanges(queues.map(({ code }) => ({ from: code, to: code }))).slice(0, 2 * MAX_RANGES);

/** Two overlapping ranges share the first or last code of one of them. */
const commonCode = (one: readonly number[], other: readonly number[]): number | undefined =>
  one.find((code) => spans(other, code)) ?? other.find((code) => spans(one, code));

const homesText = ({ homes }: Terms): string => JSON.stringify(homes.length === 1 ? homes[0] : homes);

/**
 * Says why a node with the given terms must not join the holder of a lease, or returns undefined.
 * @param isSoleHome Whether `cluster.home` is the name of the joining node, and not a list.
 */
export function disagreement(own: Terms, isSoleHome: boolean, { node, terms, replica }: Lease): string | undefined {
  if (terms === undefined) return undefined;
  if (own.authenticates !== terms.authenticates) {
    return terms.authenticates
      ? `node ${node} requires authentication, but this node does not: give it the same "tokens" or "access"`
      : `this node requires authentication, but node ${node} does not: stop all nodes to turn authentication on`;
  }
  const hasHomes = own.homes.length > 0 && terms.homes.length > 0;
  const isDisjoint = hasHomes && !own.homes.some((home) => terms.homes.includes(home));
  if (isDisjoint || (isSoleHome && replica?.state === 'home')) {
    const remedy = `write "home": ${homesText(terms)}, or stop all nodes to move the home`;
    return `"cluster.home" is ${homesText(terms)} at node ${node}, but ${homesText(own)} at this node: ${remedy}`;
  }
  const code =
    commonCode(own.placed, terms.placed) ??
    commonCode(own.placed, terms.unplaced) ??
    commonCode(own.unplaced, terms.placed);
  if (code === undefined) return undefined;
  return `both node ${node} and this node would store queue ${code}: give the queue the same "home" on all nodes`;
}
