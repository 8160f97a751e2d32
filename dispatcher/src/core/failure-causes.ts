import type { Severity } from './timeline.js';

export interface FailureCause {
  readonly severity: Severity;
  /** What is counted, in the singular and the plural. */
  readonly what: readonly [one: string, many: string];
  readonly advice: string;
  /** The `trunkline` command that shows details. Default: `status`. */
  readonly command?: string;
  /** Whether clients cause a few of these failures in normal operation, so that only a series is a warning. */
  readonly isRoutine?: boolean;
  /** Whether the cause includes deliberate refusals, which the metric reports at the level `info`. */
  readonly hasRefusals?: boolean;
  /** Time for which a failure stays in the problem list, in ms. Default: one minute. */
  readonly listedFor?: number;
}

const HOUR = 3_600_000;
const SEE_LOG = "The dispatcher's log has the details.";

/**
 * Everything that a dispatcher can reject, drop or fail to do, apart from the states that the problem list reads
 * directly. Each name is a value of the label `cause` in `trunkline_failures_total`, and a row of the
 * site's reference.
 */
export const failureCauses = {
  queue_full: {
    severity: 'critical',
    what: ['publish rejected by a full queue', 'publishes rejected by a full queue'],
    advice: 'Add or repair consumers, purge the queue, or raise its size limit.',
    command: 'queues',
  },
  queue_overflow: {
    severity: 'critical',
    what: ['unread message dropped by a full queue', 'unread messages dropped by a full queue'],
    advice: 'Add or repair consumers, or raise the size limit of the queue.',
    command: 'queues',
  },
  store: {
    severity: 'critical',
    what: ['failure of the queue store', 'failures of the queue store'],
    advice: `Check the disk of the data directory. ${SEE_LOG}`,
    command: 'queues',
  },
  recording: {
    severity: 'critical',
    what: ['response not recorded', 'responses not recorded'],
    advice: 'Check the queue or exchange that the option "record" of the service names.',
    command: 'queues',
  },
  audit: {
    severity: 'critical',
    what: ['line not written to the audit file', 'lines not written to the audit file'],
    advice: 'Check the disk and the permissions of "access.audit.file".',
    command: 'audit',
  },
  slow_subscriber: {
    severity: 'critical',
    what: ['slow subscriber disconnected', 'slow subscribers disconnected'],
    advice: "Reduce the client's load with a filter, or choose another overflow policy.",
    command: 'sessions --where behind',
  },
  handler: {
    severity: 'critical',
    what: ['failure of a configured handler', 'failures of configured handlers'],
    advice: `Fix the handler module. ${SEE_LOG}`,
  },
  internal: {
    severity: 'critical',
    what: ['internal error', 'internal errors'],
    advice: "Report the error with its stack trace, which is in the dispatcher's log.",
  },
  queue_expired: {
    severity: 'warning',
    what: ['message expired unread', 'messages expired unread'],
    advice: 'Add consumers, allow a longer lifetime, or keep expired messages in a dead letter queue.',
    command: 'queues',
  },
  queue_discarded: {
    severity: 'warning',
    what: ['failed message discarded', 'failed messages discarded'],
    advice:
      'Fix the consumer. To keep such messages, remove "deadLetter": "drop", or give an AMQP queue a dead letter exchange.',
    command: 'queues',
  },
  dead_letter: {
    severity: 'warning',
    what: ['failure to move a dead letter', 'failures to move a dead letter'],
    advice:
      'The messages stay in their queue. Check that the dead letter queue exists and is bound. If it is full, redrive or purge it.',
    command: 'queues',
  },
  publish: {
    severity: 'warning',
    what: ['publish rejected', 'publishes rejected'],
    advice: 'The publisher has received the reason. Correct the publisher or the options of the queue.',
    command: 'queues',
  },
  delivery: {
    severity: 'warning',
    what: ['message that no consumer can receive', 'messages that no consumer can receive'],
    advice: SEE_LOG,
    command: 'queues',
  },
  unroutable: {
    severity: 'warning',
    what: ['AMQP message matched no queue', 'AMQP messages matched no queue'],
    advice: 'Bind a queue to the exchange, or give it an alternate exchange.',
    command: 'queues',
  },
  amqp: {
    severity: 'warning',
    what: ['AMQP channel or connection closed by an error', 'AMQP channels or connections closed by an error'],
    advice: 'The client has received the reason. Correct its declarations, or check its network.',
    isRoutine: true,
  },
  definition: {
    severity: 'warning',
    what: ['AMQP definition not applied', 'AMQP definitions not applied'],
    advice: `Correct the definition and apply it again. ${SEE_LOG}`,
    listedFor: HOUR,
  },
  evicted_keys: {
    severity: 'warning',
    what: ['retained key evicted', 'retained keys evicted'],
    advice:
      'Late subscribers receive incomplete snapshots. Raise the limits of "keep", or "limits.maxKept", or memory.limit if that was reached.',
    command: 'services',
  },
  gap: {
    severity: 'warning',
    what: ['loss of responses before this dispatcher', 'losses of responses before this dispatcher'],
    advice: 'Subscribers have received a gap. Check the source, the provider or the upstream dispatcher.',
    command: 'providers',
  },
  interruption: {
    severity: 'info',
    what: ['stream interruption that may have lost responses', 'stream interruptions that may have lost responses'],
    advice: 'Subscribers have received a gap. This is expected after a reload, a reconnect or a change of nodes.',
    command: 'streams',
  },
  limit: {
    severity: 'warning',
    what: ['rejection at a limit', 'rejections at a limit'],
    advice: 'Find the client that causes the load, or raise the limit.',
    command: 'sessions',
  },
  request: {
    severity: 'warning',
    what: ['request refused', 'requests refused'],
    advice:
      "For HANDLER_FAILED, read the provider's log. Otherwise the client has received the reason: correct its request, or the service.",
    command: 'services --sort -requestsFailed',
    hasRefusals: true,
    isRoutine: true,
  },
  provider: {
    severity: 'warning',
    what: ['stream ended by an error of its provider', 'streams ended by an error of their provider'],
    advice: "Subscribers have received the error code. Check the provider's log.",
    command: 'providers',
    hasRefusals: true,
    isRoutine: true,
  },
  timeout: {
    severity: 'warning',
    what: ['HTTP call timed out', 'HTTP calls timed out'],
    advice: 'Check that the provider is running and answers in time, or allow a longer timeout.',
    command: 'providers',
    isRoutine: true,
  },
  filter: {
    severity: 'info',
    what: ['message skipped because a filter failed', 'messages skipped because a filter failed'],
    advice: 'A filter that fails does not match. Guard optional fields with has().',
    command: 'streams',
  },
  authentication: {
    severity: 'warning',
    what: ['failed login', 'failed logins'],
    advice: `Check the clients' credentials and "access". The dispatcher's log has the reason for each login, and the audit log the addresses.`,
    command: 'audit',
    isRoutine: true,
  },
  permission: {
    severity: 'warning',
    what: ['operation denied', 'operations denied'],
    advice: 'The audit log names the clients. Check their roles, and the allowed hosts and origins.',
    command: 'audit',
    isRoutine: true,
  },
  connection: {
    severity: 'warning',
    what: ['failed handshake or malformed frame', 'failed handshakes or malformed frames'],
    advice: 'Check the certificates and keys, and that each client uses the port for its protocol.',
    isRoutine: true,
  },
  keys: {
    severity: 'warning',
    what: ['failure to renew keys', 'failures to renew keys'],
    advice: `The previous keys or certificates stay in use. ${SEE_LOG}`,
    command: 'reload --dry-run',
    listedFor: HOUR,
  },
  source: {
    severity: 'warning',
    what: ['failure of a source', 'failures of sources'],
    advice: "Check the source's last error, and the system behind it.",
    command: 'providers',
    isRoutine: true,
  },
  sources_process: {
    severity: 'warning',
    what: ['restart of the sources process', 'restarts of the sources process'],
    advice: SEE_LOG,
    command: 'providers',
  },
  cluster: {
    severity: 'warning',
    what: ['failure between dispatchers', 'failures between dispatchers'],
    advice: `Check NATS, and the configurations of nodes and relays. ${SEE_LOG}`,
    command: 'nodes',
  },
  replication: {
    severity: 'warning',
    what: ['failure of the replication log', 'failures of the replication log'],
    advice: `Check the NATS servers and their storage. ${SEE_LOG}`,
    command: 'nodes',
  },
  backup: {
    severity: 'warning',
    what: ['failed backup', 'failed backups'],
    advice: 'Remove the cause, and run trunkline backup again.',
    listedFor: HOUR,
  },
  log: {
    severity: 'warning',
    what: ['log line dropped', 'log lines dropped'],
    advice: "Check the program or disk that receives the dispatcher's standard error, or raise log.level.",
  },
} as const satisfies Record<string, FailureCause>;

export type FailureName = keyof typeof failureCauses;
