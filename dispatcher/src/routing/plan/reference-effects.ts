// Warns of what refers to a queue by its code or name, and leads elsewhere after a change.

import { counted } from '../../core/words.js';
import { deadLetterCodeOf } from '../../options/dead-letter-codes.js';
import type { QueueDeclaration } from '../../queues/declaration.js';
import type { Queues } from '../../queues/index.js';
import { type Effect, labelOf, quoted } from './effect.js';

/** The part of an AMQP binding that says where it leads. */
export interface BindingEnds {
  readonly vhost: string;
  readonly source: string;
  readonly destination: string;
  readonly to: string;
}

const warning = (code: number, text: string): Effect => ({ kind: 'warning', code, text });
const keyOf = (vhost: string, name: string) => JSON.stringify([vhost, name]);

/** @param wanted The configured queues that this node will store. */
export function referenceEffects(
  wanted: readonly QueueDeclaration[],
  queues: Queues,
  bindings: () => Iterable<BindingEnds>,
): Effect[] {
  const byCode = new Map(wanted.map((queue) => [queue.code, queue]));
  const byName = new Map(wanted.map((queue) => [queue.name, queue]));
  const effects = suspendedBindings(wanted, queues, bindings);
  for (const { declaration, queue } of queues.all()) {
    const { code, name, by, options } = declaration;
    if (by !== 'admin' || byCode.has(code)) continue;
    const namesake = byName.get(name);
    if (namesake !== undefined && queues.entry(namesake.code)?.declaration.name !== name) {
      const rest = `the declared queue ${code} keeps its ${counted(queue.depth, 'stored message')}`;
      effects.push(warning(code, `the name ${quoted(name)} now means queue ${namesake.code}, but ${rest}`));
    }
    const deadLetter = deadLetterCodeOf(options);
    const [before, after] = [queues.entry(deadLetter)?.declaration, byCode.get(deadLetter)];
    if (before?.by === 'configuration' && after === undefined) effects.push(missingDeadLetterQueue(declaration));
    else if (after !== undefined && before?.name !== after.name) {
      const text = `queue ${labelOf(name, code)} sends its dead letters to ${labelOf(after.name, after.code)}`;
      effects.push(warning(code, text));
    }
  }
  return effects;
}

/** Warns of a declaration that gives a second queue the same name. */
export function sharedName({ code, name }: QueueDeclaration, queues: Queues): Effect[] {
  for (const { declaration: other } of queues.all()) {
    if (other.name === name && other.code !== code && other.by !== 'amqp' && other.by !== 'dispatcher')
      return [warning(code, `queue ${other.code} has the name ${quoted(name)} too, so clients must use the codes`)];
  }
  return [];
}

/** Warns of the queues and dead letters that still refer to a queue that is being deleted. */
export function danglingReferences(code: number, queues: Queues): Effect[] {
  const effects: Effect[] = [];
  const deleted = queues.stored(code)?.declaration;
  if (deleted === undefined) return effects;
  for (const { declaration } of queues.all())
    if (declaration.options.deadLetter === code) effects.push(missingDeadLetterQueue(declaration));
  const dead = queues.stored(deadLetterCodeOf(deleted.options));
  if (dead !== undefined && dead.queue.depth > 0) {
    const holder = `the dead letter queue ${labelOf(dead.declaration.name, dead.declaration.code)}`;
    const result = `those from queue ${labelOf(deleted.name, code)} can no longer be redriven`;
    effects.push(warning(code, `${holder} has ${counted(dead.queue.depth, 'stored message')}, and ${result}`));
  }
  return effects;
}

export function missingDeadLetterQueue({ code, name, options }: QueueDeclaration): Effect {
  const result = 'its failed messages stay until a queue has that code';
  const remedy = `change "deadLetter" with "trunkline declare ${code}"`;
  const text = `the dead letter queue ${options.deadLetter} of queue ${labelOf(name, code)} is missing, so ${result}: ${remedy}`;
  return warning(code, text);
}

/** Bindings belong to an AMQP name, so they route nothing while no queue has it. */
function suspendedBindings(
  wanted: readonly QueueDeclaration[],
  queues: Queues,
  bindings: () => Iterable<BindingEnds>,
): Effect[] {
  const lost = new Map<string, { readonly declaration: QueueDeclaration; count: number }>();
  for (const { declaration } of queues.all()) {
    const { by, amqp } = declaration;
    if (by === 'configuration' && amqp !== undefined) lost.set(keyOf(amqp.vhost, amqp.name), { declaration, count: 0 });
  }
  for (const { amqp } of wanted) if (amqp !== undefined) lost.delete(keyOf(amqp.vhost, amqp.name));
  for (const { vhost, source, destination, to } of lost.size === 0 ? [] : bindings()) {
    const known = lost.get(keyOf(vhost, destination));
    if (known !== undefined && to === 'queue' && source !== '') known.count++;
  }
  return [...lost.values()].flatMap(({ declaration: { code, name, amqp }, count }) => {
    const result = `which suspends ${counted(count, 'binding')}: exchanges no longer route messages to it`;
    const text = `queue ${labelOf(name, code)} loses the AMQP name ${quoted(amqp!.name)}, ${result}`;
    return count === 0 ? [] : warning(code, text);
  });
}
