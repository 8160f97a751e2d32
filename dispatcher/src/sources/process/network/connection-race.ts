import type { Agent, ClientRequestArgs } from 'node:http';
import { isIP, type Socket } from 'node:net';

/** Time for each address of a distant host, in ms. */
const PATIENT_ATTEMPT = 2000;

interface Options extends ClientRequestArgs {
  readonly autoSelectFamilyAttemptTimeout?: number;
  /** The request's `signal`, which Node.js withholds from the agent. */
  readonly connectSignal?: AbortSignal;
}

/**
 * Lets an agent reach a distant host with several addresses. Node.js 20 abandons each address but the last after 250 ms.
 * A longer time would let dead addresses use up the request's timeout, so a patient connection runs beside the first.
 * @param connecting Holds the sockets that the agent does not know yet, and so cannot close.
 */
export function raceConnections(agent: Agent, connecting: Set<Socket>): Agent {
  const connect = (agent as unknown as { createConnection(options: Options): Socket }).createConnection.bind(agent);
  const createConnection = (options: Options, done: (error: Error | null, socket?: Socket) => void) => {
    if (isIP(options.host ?? '') !== 0) return connect(options);
    const rivals = new Set<Socket>();
    let failure: Error | undefined;
    const closeRivals = () => {
      options.connectSignal?.removeEventListener('abort', closeRivals);
      for (const socket of rivals) socket.destroy();
    };
    const finish: typeof done = (error, socket) => {
      closeRivals();
      rivals.clear();
      done(error, socket);
    };
    options.connectSignal?.addEventListener('abort', closeRivals);
    const enter = (socket: Socket) => {
      rivals.add(socket);
      connecting.add(socket);
      socket.on('error', (error) => {
        failure = error;
      });
      socket.once('close', () => {
        connecting.delete(socket);
        if (rivals.delete(socket) && rivals.size === 0) finish(failure ?? new Error('the connection was closed'));
      });
      return socket.once('connect', () => {
        connecting.delete(socket);
        rivals.delete(socket);
        finish(null, socket);
      });
    };
    const first = enter(connect(options)).once('connectionAttemptTimeout', () => {
      if (!first.destroyed) enter(connect({ ...options, autoSelectFamilyAttemptTimeout: PATIENT_ATTEMPT }));
    });
    return undefined;
  };
  return Object.assign(agent, { createConnection });
}
