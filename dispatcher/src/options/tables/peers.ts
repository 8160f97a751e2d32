import { defaultsOf, section } from '../containers.js';
import type { InputOf, ValueOf } from '../option.js';
import { count, duration, durationOrZero, integer, size } from '../values.js';

const buffer = (text: string) => size(`${text} At least \`"1KiB"\`.`, { min: 1024 });

export const sessionOptions = {
  heartbeat: duration("Interval between the dispatcher's heartbeats.").default('2s'),
  livenessFactor: integer(
    2,
    100,
    'Number of missed heartbeats after which a peer counts as unresponsive. An unresponsive peer receives no new work, and other providers take over its streams.',
  ).default(3),
  patience: durationOrZero(
    'How long an unresponsive peer keeps its session while its connection stays open. `"0s"` ends the session as soon as the peer becomes unresponsive.',
  ).default('1m'),
  maxMessage: buffer('Maximum size of an incoming message, including its header.')
    .default('64MiB')
    .storedAs('maxMessageBytes'),
  receiveWindow: buffer(
    "Amount of unprocessed data that each peer may send to the dispatcher (the peer's credit).",
  ).default('4MiB'),
  outbox: buffer('Maximum size of the responses buffered for a session whose receive window is full.')
    .default('4MiB')
    .storedAs('outboxBytes'),
  maxSessions: count('Maximum number of concurrent sessions.').default(100_000),
  maxSubscriptions: count('Maximum number of subscriptions per session.').default(2_000_000),
  maxFilters: count('Maximum number of distinct filters per session.').default(100_000),
  helloWithin: duration(
    'Time allowed for a new connection to establish a session, and for an HTTP request to arrive completely. With `curve`, only the handshake has a timeout, fixed at 10 seconds.',
  ).default('10s'),
};

// Open sessions have already been told these values in WELCOME.
export const sessionSection = section(
  '[Heartbeats, buffers and limits](configuration.md#sessions) for every session.',
  sessionOptions,
)
  .orDefaults()
  .restart('eachField');

export type SessionInput = InputOf<typeof sessionOptions>;
export type SessionDefinition = ValueOf<typeof sessionOptions>;

export const sessionDefaults = defaultsOf(sessionOptions) as Readonly<Required<SessionInput>>;
