import assert from 'node:assert/strict';
import { mkdirSync, rmSync, symlinkSync } from 'node:fs';
import { test } from 'node:test';
import { connect as connectProvider } from '@trunkline/publisher';
import { connect } from '@trunkline/subscriber';
import { InProcessDaemon, quiet } from '../../support/in-process-daemon.js';

const ten = Array.from({ length: 10 }, (_, index) => ({ code: 100 + index }));
const listen = ['tcp://127.0.0.1:0'];
const seventh = (change: object) => ({
  listen,
  services: ten.map((service, index) => (index === 6 ? { ...service, ...change } : service)),
});

/** Ways to make the file bad, and what is said about it. Bad JSON, rights and signals are in the process tests. */
const faults: Record<string, [spoil: (local: InProcessDaemon) => void, says: RegExp]> = {
  'a folder in its place': [
    ({ file }) => {
      rmSync(file, { force: true });
      mkdirSync(file);
    },
    /is a directory/,
  ],
  'a link that leads to itself': [
    ({ file }) => {
      rmSync(file, { recursive: true, force: true });
      symlinkSync(file, file);
    },
    /cannot be read/,
  ],
  'nothing in it': [(local) => local.write(''), /empty/],
  'only blanks in it': [(local) => local.write('\n \n'), /empty/],
  'another value than an object': [(local) => local.write('[]'), /object/],
  'cut in the middle': [(local) => local.write(JSON.stringify(seventh({})).slice(0, -5)), /before a closing/],
  'an unknown option in entry 7': [(local) => local.write(seventh({ probeAftr: '1s' })), /services\[6\]/],
  'a wrong type in entry 7': [(local) => local.write(seventh({ probeMisses: '3' })), /services\[6\]\.probeMisses/],
  'an unknown send handler in entry 7': [(local) => local.write(seventh({ sendHandler: 'nearest' })), /services\[6\]/],
  'an address in entry 7 that is none': [(local) => local.write(seventh({ providers: ['tcp://x'] })), /services\[6\]/],
};

test('a reload with a bad file leaves the old table whole; a start with it is refused with the same text (F89)', async (t) => {
  const local = await InProcessDaemon.start(t, ten);
  const provider = await connectProvider(local.address, quiet);
  provider.provide({ from: 1, to: 1000 }, ({ code }) => code);
  const client = await connect(local.address, quiet);
  t.after(() => Promise.all([client.close(), provider.close()]));
  for (const [what, [spoil, says]] of Object.entries(faults)) {
    spoil(local);
    assert.equal(await local.daemon.reload(), undefined, what);
    const said = local.logged.at(-1) as { level: number; error: string };
    assert.equal(said.level, 50);
    assert.match(said.error, says, what);
    const running = local.daemon;
    const refused = await local.run().then(
      () => 'it started',
      (error: Error) => error.message,
    );
    assert.equal(refused, said.error, what);
    assert.equal(local.daemon, running);
    for (const { code } of ten) assert.equal((await client.request(code)).json(), code, what);
    await assert.rejects(client.request(99), { code: 'UNKNOWN_SERVICE' });
    rmSync(local.file, { recursive: true, force: true });
  }
  local.write({ listen, services: [...ten, { code: 99 }] });
  assert.ok(await local.daemon.reload());
  assert.equal((await client.request(99)).json(), 99);
});
