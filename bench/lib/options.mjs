import { existsSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { parseArgs } from 'node:util';

export const usage = `Usage:
  npm run bench -- [options]          Calls and live streams
  npm run bench -- queues [options]   Durable queues
  npm run bench -- amqp [options]     AMQP clients
  npm run bench -- bad-day [options]  Large queues with retries, delays, expiry and overflow
  npm run bench -- nodes [options]    Clusters
  npm run bench -- replicated [options]  Replicated queues on three nodes
  npm run bench -- survey [options]   The CPU time of features on realistic bodies, beside baselines
  npm run bench -- live queues [options]  Several groups in one run

Options:
  --quick       Measure only the main rows, with short windows (about two minutes)
  --only A,B    Run the scenarios whose name starts with A or B
  --rounds N    Rounds per system (default: 5, or 1 with --quick); the median is reported
  --peers A,B   Systems to compare with, or "none" (default: all installed systems)
                  live streams: nats, nats-c, redis, mosquitto, rabbitmq, nchan, nginx, limit, views, handler, trunkline-ws, nats-ws
                  queues: redis-stream, rabbitmq-quorum, rabbitmq-classic, jetstream, redis-raw, jetstream-raw
                  amqp: rabbitmq
                  bad-day: trunkline-ordered, bullmq, rabbitmq-quorum, rabbitmq-classic
                  replicated: nats, rabbitmq
  --against DIR Compare with the built checkout in DIR instead of the peers, in alternating short windows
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
      against: { type: 'string' },
      json: { type: 'string' },
      list: { type: 'boolean', default: false },
      help: { type: 'boolean', default: false },
    },
  });
  const rounds = Number(values.rounds ?? (values.quick && values.against === undefined ? 1 : 5));
  if (!Number.isInteger(rounds) || rounds < 1) throw new Error('--rounds must be a positive integer');
  const peers = words(values.peers)?.filter((name) => name !== 'none');
  const unknown = peers?.find((name) => !Object.values(systems).flat().includes(name));
  if (unknown !== undefined) throw new Error(`--peers: unknown system ${unknown}`);
  const groups = positionals.length === 0 ? ['live'] : positionals;
  if (!groups.every((group) => Object.hasOwn(systems, group))) {
    throw new Error(`unknown scenario group: ${positionals.join(' ')}`);
  }
  const options = { ...values, groups, rounds, only: words(values.only), peers };
  if (values.against === undefined) return options;
  // npm runs a script in the package's folder, and keeps the user's folder in INIT_CWD.
  const against = resolve(process.env.INIT_CWD ?? '', values.against);
  if (!existsSync(join(against, 'subscriber-sdk/dist')))
    throw new Error(`--against: ${against} is not a built checkout`);
  if (groups.includes('survey')) throw new Error('--against: the survey compares with its own baselines');
  if (peers !== undefined) throw new Error('use either --against or --peers');
  return { ...options, against, peers: ['trunkline-ws'] };
}

function words(text) {
  return text?.split(',').filter((word) => word !== '');
}
