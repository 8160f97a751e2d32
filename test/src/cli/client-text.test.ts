import assert from 'node:assert/strict';
import { test } from 'node:test';
import { connect as connectProvider } from '@trunkline/publisher';
import { connect } from '@trunkline/subscriber';
import { trunklineInProcess } from '../support/in-process-command.js';
import { InProcessDaemon, quiet } from '../support/in-process-daemon.js';

test("top escapes the control characters of a provider's text, and its JSON keeps them", async (t) => {
  const reason = '\x1b[2Jdown\r\n\u202e\x9b';
  const { address } = await InProcessDaemon.start(t, [{ code: 1 }]);
  await using provider = await connectProvider(address, quiet);
  await using client = await connect(address, quiet);
  provider.provide(1, (request) => void request.stale(reason));
  await client.subscribe(1).accepted();
  const top = async (option: string) => {
    const command = trunklineInProcess(t, ['top', option, '--timeout', '60s', '--dispatcher', address]);
    assert.equal(await command.exited, 0, command.err);
    return command.out;
  };
  assert.ok((await top('--once')).includes('\\x1b[2Jdown\\x0d\\x0a\\u202e\\x9b'));
  assert.ok(JSON.parse(await top('--json')).overview.items[0].text.includes(reason));
});
