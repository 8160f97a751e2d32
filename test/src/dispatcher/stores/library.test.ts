import assert from 'node:assert/strict';
import { test } from 'node:test';
import { StoreDatabase } from '../../../../dispatcher/dist/stores/sqlite/database.js';
import { type Database, openFile, type Statement } from '../../../../dispatcher/dist/stores/sqlite/library.js';
import { temporaryFolder } from '../../support/cli-daemon.js';
import { chunk, commit, put } from './helpers.js';

// `run` throws if the last inserted row key exceeds 2^53 and the statement returns numbers.
test('runs only statements that return bigints, so that row keys may exceed 2^53', (context) => {
  const probe = openFile(':memory:');
  probe.close();
  const Real = probe.constructor as new (file: string) => Database;
  class DatabaseSync implements Database {
    private readonly real: Database;
    readonly exec = (sql: string) => this.real.exec(sql);
    readonly close = () => this.real.close();

    constructor(file: string) {
      this.real = new Real(file);
    }

    prepare(sql: string): Statement {
      const statement = this.real.prepare(sql);
      let bigints = false;
      return {
        get: (...bound) => statement.get(...bound),
        all: (...bound) => statement.all(...bound),
        run: (...bound) => (bigints ? statement.run(...bound) : assert.fail(`returns numbers: ${sql}`)),
        setReadBigInts(enabled) {
          bigints = enabled;
          statement.setReadBigInts(enabled);
        },
      };
    }
  }
  context.mock.method(process, 'getBuiltinModule', () => ({ DatabaseSync }));
  const directory = temporaryFolder(context);
  const store = new StoreDatabase({ directory });
  store.load(directory);
  const append = Array.from({ length: 300 }, (_, index) => chunk(index + 1, 1));
  store.commit(commit({ append, put: put({ kept: 'a', deleted: null }), drop: [1] }));
  store.commit(commit({ trim: [{ queue: 2, upTo: 1 }] }));
  store.close();
});
