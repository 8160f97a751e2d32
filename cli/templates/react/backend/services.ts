import { connect as connectProvider, TrunklineError } from 'trunkline/contract/publisher';
import { connect } from 'trunkline/contract/subscriber';
import contract from '../contract.ts';
import type { Database } from './database.ts';

/** Serves the contract until `stop` is called. */
export async function serve(address: string, token: string | undefined, database: Database) {
  const provider = await connectProvider(address, { token });
  const client = await connect(provider.connection!);

  const byId = (row: { id: number }) => row.id;
  const byName = (row: { name: string }) => row.name;
  provider.provideQuery(contract.member, ({ user, params }) => database.isMember(params.team, user));
  provider.provideQuery(contract.teams, ({ user }) => database.teamsOf(user), byId);
  provider.provideQuery(contract.members, ({ params }) => database.membersOf(params.team), byName);
  provider.provideQuery(contract.orders, ({ params }) => database.latestOrdersOf(params.team), byId);

  async function membershipChanged(team: number, user: string) {
    // Access comes first, because the user's page opens a team as soon as it is listed.
    await provider.invalidate(contract.member, { team, user });
    await provider.invalidate(contract.teams, { user });
    await provider.invalidate(contract.members, { team });
  }

  async function ordersChanged(team: number) {
    await provider.invalidate(contract.orders, { team });
  }

  provider.provideCall(contract.createTeam, async ({ user, params, execution }) => {
    const team = database.addTeam(params.name, user, execution);
    await membershipChanged(team, user);
    return team;
  });

  provider.provideCall(contract.addMember, async ({ params: { team, name } }) => {
    database.addMember(team, name);
    await membershipChanged(team, name);
  });

  provider.provideCall(contract.removeMember, async ({ params: { team, name } }) => {
    const remaining = database.membersOf(team).filter((member) => member.name !== name);
    if (remaining.length === 0) throw new TrunklineError('REFUSED', 'A team needs at least one member.');
    database.removeMember(team, name);
    await membershipChanged(team, name);
  });

  provider.provideCall(contract.place, async ({ user, params, execution }) => {
    const order = { ...params, user, execution };
    // Publish first: after a crash between these steps, the worker still stores and ships the order.
    await provider.publish(contract.ship, order, { delayMs: 2000 });
    database.addOrder(order);
    await ordersChanged(order.team);
  });

  // A job can run more than once, so every step is safe to repeat.
  const worker = client.consume(contract.ship, {}, async (job) => {
    const order = job.json();
    const id = database.addOrder(order);
    database.markShipped(id);
    await ordersChanged(order.team);
    await provider.push(contract.inbox, { id, text: `Shipped: ${order.item}` }, { user: order.user });
  });

  async function stop() {
    await worker.stop();
    await provider.stop();
    await client.close();
    database.close();
  }
  return { worker, stop };
}
