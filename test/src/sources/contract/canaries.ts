import { Budget } from '../../../../dispatcher/dist/sources/process/budget.js';
import { Feed } from '../../../../dispatcher/dist/sources/process/feed/feed.js';
import { TopicState } from '../../../../dispatcher/dist/sources/process/feed/topic-state.js';
import { Health } from '../../../../dispatcher/dist/sources/process/health.js';
import { EventPosition } from '../../../../dispatcher/dist/sources/process/http/event-position.js';
import { Client } from '../../../../dispatcher/dist/sources/process/network/client.js';
import { OAuth } from '../../../../dispatcher/dist/sources/process/network/oauth.js';
import { Outlet } from '../../../../dispatcher/dist/sources/process/outlet.js';
import { Poller } from '../../../../dispatcher/dist/sources/process/poll/poller.js';
import { Results } from '../../../../dispatcher/dist/sources/process/poll/results.js';
import { SourceRunner } from '../../../../dispatcher/dist/sources/process/runner.js';
import { StoredState } from '../../../../dispatcher/dist/sources/process/stored-state.js';
import type { Canary } from '../../sim/canaries.js';
import { patch } from '../../sim/patch.js';
import type { Kind, Scenario } from './scenario.js';
import { simulateSource } from './simulation.js';
import { CHECKS, type Check } from './stage.js';

/** Fixes what a bug needs in order to show, so that one of the first seeds detects it. */
type Situation = Partial<Scenario> & Pick<Scenario, 'kind' | 'troubles'>;

const ignore = () => undefined;

function canary(check: Check, name: string, situation: Situation, breakIt: Canary['break']): Canary & { kind: Kind } {
  const { kind } = situation;
  const fixed = { routes: [true], hasOAuth: false, ending: 'none' as const, ...situation };
  return {
    name: `${name} (rule ${CHECKS[check]})`,
    checkers: [check],
    kind,
    world: (seed) => simulateSource(kind, seed, { fixed }),
    break: breakIt,
  };
}

/** Bugs that break the rules of sources, at least one for each check. */
export const sourceCanaries = [
  canary('removed', 'an error in a success is an empty list', { kind: 'table', troubles: ['error in a success'] }, () =>
    patch(Results, 'select', (_self, original, args) => {
      try {
        return original(...args);
      } catch {
        return [];
      }
    }),
  ),
  canary('invented', 'a failed poll is the value null', { kind: 'value', troubles: ['empty body'] }, () =>
    patch(Outlet, 'setProblem', (self, original, [problem]) =>
      problem === undefined ? original(problem) : self.setState(new Map([['', 'null']]), undefined),
    ),
  ),
  canary('outdated', 'a failing command stays live', { kind: 'polled-command', troubles: ['down'] }, () =>
    patch(Outlet, 'setProblem', ignore),
  ),
  canary('lost', 'a reconnection reports no gap', { kind: 'sse', troubles: ['down'] }, () =>
    patch(TopicState, 'gap', ignore),
  ),
  canary('ended', 'a failure ends a stream that has worked', { kind: 'streaming-command', troubles: ['restart'] }, () =>
    patch(TopicState, 'setProblem', (self, original, [problem]) => {
      if (problem !== undefined) for (const outlet of [...self.outlets]) outlet.refuse(String(problem));
      return original(problem);
    }),
  ),
  canary(
    'forgotten',
    'an error in a success erases the result',
    { kind: 'value', troubles: ['error in a success'] },
    () => patch(Results, 'fallBack', ignore),
  ),
  canary('recovery', 'a feed does not reconnect', { kind: 'lines', troubles: ['restart'] }, () =>
    patch(Feed, 'connect', (self, original) => (self.hasWorked ? undefined : original())),
  ),
  canary('isolation', 'a batch with a bad key is not split', { kind: 'batch', troubles: ['bad topic'] }, () =>
    patch(Poller, 'rejected', (_self, original, [polls, verdict]) =>
      original(polls, { ...(verdict as object), isUnreachable: true }),
    ),
  ),
  canary('budget', 'a failed poll is repeated at once', { kind: 'value', troubles: ['down'], isTight: false }, () =>
    patch(Poller, 'finish', (_self, original, [poll, failure, delay]) => original(poll, failure, delay && 0)),
  ),
  canary(
    'paused logins',
    'status 403 is a wrong password',
    { kind: 'value', troubles: ['forbidden'], password: 'right' },
    () => patch(OAuth, 'rejectedWith', (_self, original, [token]) => original(token, 401)),
  ),
  canary(
    'wrong logins',
    'a redirect proves a session',
    { kind: 'value', troubles: ['reload'], password: 'wrong' },
    () =>
      patch(Client, 'judge', (self, original, args) => {
        if ((args[1] as { status: number }).status === 302) self.upgraded(args[0] as Parameters<Client['upgraded']>[0]);
        return original(...args);
      }),
  ),
  canary('repeated', 'a failed call is sent again', { kind: 'once', troubles: ['server error'], retries: false }, () =>
    patch(Poller, 'rejected', (_self, original, [polls, verdict]) =>
      original(polls, { ...(verdict as object), isByRule: true }),
    ),
  ),
  canary('pause', 'a rate limit causes no pause', { kind: 'value', troubles: ['rate limit'] }, () =>
    patch(Budget, 'pauseFor', ignore),
  ),
  canary('pace', 'the pace stays low', { kind: 'sse', troubles: ['rate limit'], ending: 'pace' }, () =>
    patch(Budget, 'refill', (self, original) => {
      const pace = Reflect.get(self, 'pace');
      const tokens = original();
      Reflect.set(self, 'pace', pace);
      return tokens;
    }),
  ),
  canary('reload', 'running streams keep their service', { kind: 'batch', troubles: ['reload'] }, () =>
    patch(SourceRunner, 'adapt', (_self, original, [served]) =>
      original(served, (served as { definition: unknown }).definition),
    ),
  ),
  canary(
    'refresh token',
    'a rotated token is not stored',
    { kind: 'websocket', troubles: ['kill runner'], hasOAuth: true },
    () =>
      patch(StoredState, 'save', async (self, _original, [name, value]) =>
        Reflect.get(self, 'unstored').set(name, value),
      ),
  ),
  canary('event ID', 'a new runner does not resume', { kind: 'sse-ids', troubles: ['stop runner'] }, () =>
    patch(EventPosition, 'restore', () => false),
  ),
  canary(
    'inherited pause',
    'a takeover ends a pause',
    { kind: 'table', troubles: ['rate limit', 'kill runner'], routes: [true, true] },
    () => patch(Budget, 'inherit', (_self, original, [handover]) => original({ ...(handover as object), pauseMs: 0 })),
  ),
  canary(
    'yielding',
    'a runner without a route keeps its source',
    { kind: 'websocket', troubles: ['reload'], routes: [false, true] },
    () => patch(Health, 'assess', () => false),
  ),
  canary('lifted pause', 'a runner ignores the operator', { kind: 'value', troubles: ['reload'], ending: 'ban' }, () =>
    patch(SourceRunner, 'resume', ignore),
  ),
];
