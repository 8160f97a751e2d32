import { test } from 'node:test';
import { requires } from '../support/requirements.js';
import { connectAndClose, wrongMessages } from './fixtures/malformed-input-scenarios.js';

test('1000 connections that close at once (F46)', () => connectAndClose(1000));

test('thousands of ZeroMQ messages that are none of ours (F45)', requires('linux'), () => wrongMessages(2000));
