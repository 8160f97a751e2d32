// Keeps a node with an outdated file from serving what the other nodes protect. Comparing requests is not enough, because
// that node can own a stream and have its provider (PROTOCOL.md §46.2).
import { type CodeRange, within } from '../../routing/code-ranges.js';
import { ForwardingTable } from '../../routing/forwarding-table.js';
import type { ServiceDefinition } from '../../routing/service.js';
import type { Dispute } from '../../streams/authorization/gates.js';
import type { Lease } from '../ports.js';

type Published = NonNullable<Lease['authorizations']>;

const textOf = ({ authorize }: ServiceDefinition): string =>
  authorize === undefined ? '' : JSON.stringify([authorize.code, ...authorize.scope]);

export class Authorizations {
  published: Published | undefined = undefined;
  private own: readonly (CodeRange & { readonly text: string })[] = [];
  private readonly others = new Map<string, Published>();
  /** The codes that a node has protected, and that this one serves to everyone. That node's departure opens nothing. */
  private readonly unprotected = new Map<string, Dispute[]>();

  configure(services: readonly ServiceDefinition[]): void {
    this.unprotected.clear();
    this.own = new ForwardingTable(services)
      .pieces()
      .map(({ from, to, service }) => ({ from, to, text: textOf(service) }));
    const published: Record<string, number[]> = {};
    for (const { from, to, text } of this.own)
      if (text !== '') published[text] = [...(published[text] ?? []), from, to];
    this.published = Object.keys(published).length === 0 ? undefined : published;
  }

  /**
   * Returns the codes that another node authorizes differently.
   * @param isComplete Whether a node without a lease has left. One that is cut off must not conclude that.
   */
  disputes(leases: Iterable<Lease>, isComplete: boolean): Dispute[] {
    const { others, own, unprotected } = this;
    if (isComplete) others.clear();
    for (const { node, authorizations } of leases) {
      unprotected.delete(node);
      if (authorizations === undefined) others.delete(node);
      else others.set(node, authorizations);
    }
    const current = [...others].flatMap(([node, published]) => {
      const differing = Object.entries(published).flatMap(([text, codes]) => {
        const ranges = codes.flatMap((from, at) => (at % 2 === 0 ? { from, to: codes[at + 1]! } : []));
        return ranges.flatMap((range) => [...within(own, range)].filter((each) => each.text !== text));
      });
      const disputeOf = ({ from, to }: CodeRange): Dispute => ({ from, to, node });
      const open = differing.filter(({ text }) => text === '');
      if (open.length > 0) unprotected.set(node, open.map(disputeOf));
      return differing.map(disputeOf);
    });
    return [...current, ...[...unprotected].flatMap(([node, disputes]) => (others.has(node) ? [] : disputes))];
  }
}
