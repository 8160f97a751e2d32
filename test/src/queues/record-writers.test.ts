import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  MAX_STREAMS,
  RecordingWriters,
  startMarker,
  writerMarker,
} from '../../../dispatcher/dist/streams/recording-markers.js';

const stream = (id: number) => ({ code: 1, params: `{"id":${id}}` });

test('each change of the writer of a recorded stream is a loss, also at a home that has missed its start', () => {
  const writers = new RecordingWriters();
  const places = [...'aabba'].map((node) => writers.note(writerMarker(stream(0), node)));
  assert.deepEqual(places, ['continuation', 'continuation', 'loss', 'continuation', 'loss']);
});

test('a recorded stream whose writer is forgotten has one loss', () => {
  const writers = new RecordingWriters();
  for (let id = 0; id < MAX_STREAMS; id++) assert.equal(writers.note(startMarker(stream(id), 'a')), 'beginning');
  assert.equal(writers.note(startMarker(stream(MAX_STREAMS), 'a')), 'loss');
  const places = [...'bb'].map((node) => writers.note(writerMarker(stream(0), node)));
  assert.deepEqual(places, ['loss', 'continuation']);
});
