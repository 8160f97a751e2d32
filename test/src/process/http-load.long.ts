import { test } from 'node:test';
import { requires } from '../support/requirements.js';
import { servePages } from './http-load.js';

test('the HTTP port serves 10,000 pages over WebSocket', requires('sh'), (t) => servePages(t, 10_000));
