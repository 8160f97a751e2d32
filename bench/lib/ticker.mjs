// Worker thread that posts a message at every tick of a plan `{ begin, end, tickNs }`. An event-loop timer would be up
// to a millisecond late, and waiting on the main thread would block I/O.
import { parentPort } from 'node:worker_threads';
import { now } from './clock.mjs';

const cell = new Int32Array(new SharedArrayBuffer(4));

parentPort.on('message', ({ begin, end, tickNs }) => {
  for (let due = begin; due <= end; due += tickNs) {
    const left = (due - now()) / 1e6;
    if (left > 0) Atomics.wait(cell, 0, 0, left);
    parentPort.postMessage(due);
  }
});
// The thread's `online` event comes before this module has loaded, which is too early to schedule the first tick.
parentPort.postMessage('ready');
