import { Access } from './access.js';
import type { Checker, Watched } from './checker.js';
import { Damage, Flow, NothingLeft } from './flow.js';
import { Losses } from './losses.js';
import { Arrivals, Linger, OptionsStay, ProviderCalls } from './provider-side.js';
import { Snapshots } from './snapshots.js';
import { Stops } from './stops.js';
import { Answers, Ends, Generations, Sequences, Silence } from './subscriber-side.js';
import { OneUpstream, OwnAnswers, Probe, RequestWindow, Resend } from './upstreams.js';
import type { WireLedger } from './wire-ledger.js';

export { Checker, type Watched, type WireMessage } from './checker.js';
export { messagesOf, WireLedger } from './wire-ledger.js';

/** Creates one instance of every checker. */
export function makeCheckers(sim: Watched, book: WireLedger): Checker[] {
  return [
    new OneUpstream(sim),
    new Resend(sim, book),
    new RequestWindow(sim, book),
    new Probe(sim, book),
    new OwnAnswers(sim, book),
    new ProviderCalls(sim),
    new OptionsStay(sim),
    new Linger(sim),
    new Arrivals(sim),
    new Answers(sim),
    new Silence(sim),
    new Generations(sim),
    new Ends(sim),
    new Sequences(sim),
    new Snapshots(sim),
    new Losses(sim),
    new Flow(sim),
    new Damage(sim),
    new NothingLeft(sim),
    new Stops(sim),
    new Access(sim),
  ];
}
