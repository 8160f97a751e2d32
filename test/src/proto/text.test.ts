import assert from 'node:assert/strict';
import { test } from 'node:test';
import { printable, printableJson, printableLines, printableMessage } from '@trunkline/proto/internal';

test('escapes terminal control characters and bidirectional controls in untrusted text', () => {
  const evil = '\x1b[2J\u202egpj.exe\u2066\x9b\ttab é 😀';
  assert.equal(printable(evil), '\\x1b[2J\\u202egpj.exe\\u2066\\x9b\ttab é 😀');
  assert.equal(printableLines('a\r\nb\r'), 'a\nb\\x0d');
  assert.equal(printableMessage('no\r\ntrunkline: yes\n  so'), 'no\n  trunkline: yes\n  so');
  const json = `${JSON.stringify({ evil })}\n`;
  assert.deepEqual(JSON.parse(printableJson(json)), { evil });
  for (const char of '\u202e\u2066\x9b\x1b') assert.ok(!printableJson(json).includes(char));
});
