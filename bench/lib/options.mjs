import { parseArgs } from 'node:util';

export const usage = `Usage:
  npm run bench -- [options]          Live streams
  npm run bench -- queues [options]   Durable queues
  npm run bench -- amqp [options]     AMQP clients
  npm run bench -- nodes [options]    Clusters
  npm run bench -- replicated [options]  Replicated queues on three nodes

Options:
  --quick       Measure only the main targets, with short windows (under two minutes)
  --only A,B    Run the scenarios whose name starts with A or B
  --rounds N    Rounds per system (default: 5, or 1 with --quick); the median is reported
  --peers A,B   Systems to compare with, or "none" (default: all installed systems)
                  live streams: nats, nats-c, redis, mosquitto, rabbitmq, nchan, limit, views, trunkline-ws, nats-ws
                  queues: redis-stream, rabbitmq-quorum, rabbitmq-classic, jetstream, redis-raw, jetstream-raw
                  amqp: rabbitmq
                  replicated: nats, rabbitmq
  --json FILE   Write the machine, the versions and every round to FILE
  --list        List the scenarios

A peer that is not installed is skipped. The exit code is 1 if an installed system fails.`;

/** @throws Error with a message for the user if an option is invalid. */
export function readOptions(args, systems) {
  const { values, positionals } = parseArgs({
    args,
    allowPositionals: true,
    options: {
      quick: { type: 'boolean', default: false },
      only: { type: 'string' },
      rounds: { type: 'string' },
      peers: { type: 'string' },
      json: { type: 'string' },
      list: { type: 'boolean', default: false },
      help: { type: 'boolean', default: false },
    },
  });
  const rounds = Number(values.rounds ?? (values.quick ? 1 : 5));
  if (!Number.isInteger(rounds) || rounds < 1) throw new Error('--rounds must be a positive integer');
  const peers = words(values.peers)?.filter((name) => name !== 'none');
  const unknown = peers?.find((name) => !Object.values(systems).flat().includes(name));
  if (unknown !== undefined) throw new Error(`--peers: unknown system ${unknown}`);
  const [group = 'live', ...more] = positionals;
  if (!(group in systems) || more.length > 0) throw new Error(`unknown scenario group: ${positionals.join(' ')}`);
  return { ...values, group, rounds, only: words(values.only), peers };
}

function words(text) {
  return text?.split(',').filter((word) => word !== '');
}
