// The sender for one link, on a model of the link in virtual time.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Turn } from '../../../../dispatcher/dist/cluster/rpc/link-sender.js';
import { LinkSenders } from '../../../../dispatcher/dist/cluster/rpc/link-senders.js';
import { SimulatedRuntime } from '../../support/simulated-runtime.js';

const KB = 1000;
const MIB = 1024 * 1024;
const STEP = 5;

interface Post {
  readonly code: number;
  readonly bytes: number;
  readonly since: number;
  left: number;
  turn?: Turn;
  arrivedAt?: number;
  isMarked?: boolean;
  onArrival?(): void;
}

/** Transmissions share `rate` bytes per ms equally, and their arrival is reported after `roundTrip` ms. */
class ModelLink {
  now = 0;
  isUp = true;
  readonly senders: LinkSenders;
  readonly started: Post[] = [];
  private last = { bytes: 0, isOrdered: false };
  private readonly flows = new Set<Post>();
  private readonly timers = new Map<number, (() => void)[]>();

  constructor(
    public rate: number,
    public roundTrip = STEP,
    maxDelay = 2000,
  ) {
    const core = {
      now: () => this.now,
      memory: { share: (part: number) => 256 * MIB * part },
      failures: { note() {} },
    };
    const options = { core: core as never, resolve: String, hasLink: () => this.isUp, logBusyFor: () => 0, maxDelay };
    this.senders = new LinkSenders(options);
    this.senders.of('a').noteRoundTrip(roundTrip);
  }

  /** Returns the refusal for further cargo like the last. */
  refusal(code: number, bytes = this.last.bytes) {
    return this.senders.refusal('a', { ...this.last, code, bytes }, 1);
  }

  later(ms: number, run: () => void): void {
    const at = this.now + Math.ceil(ms / STEP) * STEP;
    this.timers.set(at, [...(this.timers.get(at) ?? []), run]);
  }

  post(code: number, bytes: number, isOrdered = false): Post {
    const post: Post = { code, bytes, left: bytes, since: this.now };
    this.last = { bytes, isOrdered };
    const start = (turn: Turn) => {
      post.isMarked = turn.needsMeasurement;
      this.flows.add(post);
      this.started.push(post);
    };
    post.turn = this.senders.of('a').submit({ code, bytes, isOrdered, start });
    return post;
  }

  run(ms: number): void {
    for (const end = this.now + ms; this.now < end;) {
      this.now += STEP;
      const share = (this.rate * STEP) / this.flows.size;
      for (const post of this.flows) {
        post.left -= share;
        if (post.left > 0) continue;
        this.flows.delete(post);
        this.later(this.roundTrip, () => {
          post.arrivedAt = this.now;
          if (post.isMarked) post.turn!.arrived();
          else post.turn!.end();
          post.onArrival?.();
        });
      }
      for (const run of this.timers.get(this.now) ?? []) run();
    }
  }
}

const waitOf = ({ since, arrivedAt = Number.POSITIVE_INFINITY }: Post) => arrivedAt - since;

/** Offers posts of 200 kB to several queues, from clients that wait 4 seconds and retry twice. */
function offer(link: ModelLink, perSecond: number, seconds: number, outcomes: string[], queues: number): void {
  const attempt = (code: number, retries: number) => {
    let isOver = false;
    const end = (outcome: string) => {
      isOver = true;
      outcomes.push(outcome);
      if (outcome !== 'ok' && retries > 0) link.later(500, () => attempt(code, retries - 1));
    };
    if (link.refusal(code)) return end('refused');
    const post = link.post(code, 200 * KB);
    post.onArrival = () => {
      if (isOver) return;
      post.turn!.answered();
      end('ok');
    };
    link.later(4000, () => {
      if (isOver) return;
      post.turn!.abandon();
      end('timeout');
    });
  };
  for (let count = 0; count < perSecond * seconds; count++) {
    attempt(count % queues, 2);
    link.run(1000 / perSecond);
  }
}

for (const maxDelay of [3_600_000, 2000]) {
  for (const queues of [1, 20]) {
    test(`posts to ${queues} queues complete under overload and recover, with maxLinkDelay ${maxDelay}`, () => {
      const link = new ModelLink(400, STEP, maxDelay);
      const outcomes: string[] = [];
      const count = (wanted: string) => outcomes.filter((outcome) => outcome === wanted).length;
      offer(link, 6, 30, outcomes, queues);
      outcomes.length = 0;
      offer(link, 6, 30, outcomes, queues);
      assert.ok(count('ok') >= 40, `${count('ok')} of 60 possible posts were confirmed`);
      assert.equal(count('refused') > 0, maxDelay === 2000);
      offer(link, 1.2, 40, outcomes, queues);
      outcomes.length = 0;
      offer(link, 1.2, 20, outcomes, queues);
      assert.deepEqual(new Set(outcomes), new Set(['ok']));
    });
  }
}

test('under a lasting overload, the bound keeps the delay of admitted posts near its value', () => {
  const link = new ModelLink(80, 400, 2000);
  const admitted: Post[] = [];
  for (let step = 0; step < 1500; step++) {
    // The share of the link varies, as it does beside other traffic.
    link.rate = step % 40 < 20 ? 80 : 240;
    if (link.refusal(1) === undefined) admitted.push(link.post(1, 64 * KB));
    link.run(70);
  }
  link.run(10_000);
  const waits = admitted.flatMap((post) => (post.since > 30_000 ? waitOf(post) : [])).sort((a, b) => a - b);
  const [median, longest] = [waits[waits.length >> 1]!, waits.at(-1)!];
  assert.ok(
    waits.length > 100 && median < 1.5 * 2000 && longest < 3 * 2000,
    `${waits.length}: ${median}, ${longest} ms`,
  );
});

test('patient posts start in their order, and the first ones complete early', () => {
  const link = new ModelLink(400);
  const posts = Array.from({ length: 50 }, () => link.post(1, 200 * KB));
  link.run(26_000);
  assert.deepEqual(link.started, posts);
  assert.ok(waitOf(posts[0]!) < 1000 && waitOf(posts[49]!) < 26_000);
});

test('a fast link with a long round trip carries a burst in five round trips, and refuses none of it', () => {
  const link = new ModelLink(100 * KB, 200, 2000);
  const posts = Array.from({ length: 200 }, () => {
    assert.equal(link.refusal(1), undefined);
    return link.post(1, 100 * KB);
  });
  link.run(5000);
  assert.ok(Math.max(...posts.map(waitOf)) <= 5 * (200 + STEP), `${Math.max(...posts.map(waitOf))} ms`);
});

for (const roundTrip of [80, 300, 600]) {
  for (const bytes of [200, 20 * KB, 50 * KB]) {
    test(`posts of ${bytes} bytes do not wait for a fast link of ${roundTrip} ms, also after a pause`, () => {
      const link = new ModelLink(100 * KB, roundTrip, 2000);
      const steady = (ms: number) => {
        const posts = Array.from({ length: ms / 25 }, () => {
          assert.equal(link.refusal(1, bytes), undefined);
          const post = link.post(1, bytes);
          link.run(25);
          return post;
        });
        link.run(2000);
        return Math.max(...posts.map(waitOf)) - roundTrip;
      };
      assert.ok(steady(20_000) < 100);
      link.rate = 0;
      for (let count = 0; count < 3; count++) link.post(1, 20 * KB);
      link.run(6000);
      link.rate = 100 * KB;
      link.run(70_000);
      assert.ok(steady(20_000) <= 100 + roundTrip);
    });
  }
}

for (const roundTrip of [300, 700]) {
  test(`a fast link keeps up after its round trip has grown to ${roundTrip} ms`, () => {
    const link = new ModelLink(5 * KB, 20);
    const steady = (ms: number) =>
      Array.from({ length: ms / 20 }, () => {
        const post = link.post(1, 20 * KB);
        link.run(20);
        return post;
      });
    steady(5000);
    link.roundTrip = roundTrip;
    const [early, later] = [steady(10_000), steady(30_000)];
    link.run(2000);
    const longest = (posts: Post[]) => Math.max(...posts.map(waitOf));
    assert.ok(
      longest(early) < 8 * roundTrip && longest(later) < 2 * roundTrip,
      `${longest(early)}, ${longest(later)} ms`,
    );
  });
}

test('a thin link with a long round trip completes posts once it has proved slow', () => {
  const link = new ModelLink(400, 300);
  const outcomes: string[] = [];
  offer(link, 6, 30, outcomes, 1);
  outcomes.length = 0;
  offer(link, 6, 60, outcomes, 1);
  const confirmed = outcomes.filter((outcome) => outcome === 'ok').length;
  assert.ok(confirmed >= 80, `${confirmed} of 120 possible posts were confirmed`);
});

test('a post waits neither for a much larger one, nor for the backlog of another service', () => {
  const link = new ModelLink(400);
  link.post(1, 16 * MIB);
  for (let count = 0; count < 100; count++) link.post(1, 200 * KB, true);
  link.run(1000);
  const small = [link.post(1, 100), link.post(1, 100 * KB), link.post(2, 100, true)];
  link.run(5000);
  for (const post of small) assert.ok(waitOf(post) < 5000);
});

test('the bound refuses only the service whose backlog is too long, until that has shrunk', () => {
  const link = new ModelLink(400);
  for (let count = 0; count < 30; count++) link.post(1, 200 * KB, true);
  assert.equal(link.refusal(1), undefined);
  link.run(2000);
  assert.match(link.refusal(1)!.message, /link to node a .* "cluster.maxLinkDelay"; nothing was sent/);
  assert.equal(link.refusal(2), undefined);
  link.run(13_000);
  assert.equal(link.refusal(1), undefined);
});

test('an overload outlasts a backlog that refusals have emptied, and ends without further refusals', () => {
  const link = new ModelLink(400);
  const state = () => link.senders.stateOf('a');
  for (let count = 0; count < 10; count++) link.post(1, 200 * KB);
  link.run(2200);
  assert.equal(link.refusal(1)?.code, 'LIMIT_EXCEEDED');
  link.rate = 100 * KB;
  link.run(1000);
  assert.deepEqual(state(), { bytes: 0, count: 0, since: 0 });
  link.rate = 400;
  for (let count = 0; count < 200; count++) link.post(1, 200 * KB);
  link.run(1500);
  assert.equal(state().since, 0);
  link.rate = 100 * KB;
  link.run(2000);
  assert.deepEqual(state(), { bytes: 0, count: 0, since: undefined });
});

test('the bound does not refuse small posts for the backlog of large ones', () => {
  const link = new ModelLink(1000);
  for (let count = 0; count < 4; count++) link.post(1, 3 * MIB);
  link.run(4000);
  assert.deepEqual([link.refusal(1)?.code, link.refusal(1, 100)], ['LIMIT_EXCEEDED', undefined]);
});

test('small posts that overtake larger ones do not widen the window', () => {
  const link = new ModelLink(200);
  let most = 0;
  for (let count = 0; count < 1000; count++) {
    link.post(1, count % 3 === 0 ? 30 : 30 * KB);
    link.run(30);
    most = Math.max(most, link.senders.of('a').transitBytes);
  }
  assert.ok(most < 200 * KB, `${most} bytes were in transit`);
});

test('a bounded backlog, and the posts whose senders have left, each take an eighth of the memory limit', () => {
  const link = new ModelLink(0);
  const posts: Post[] = [];
  while (link.refusal(1) === undefined) posts.push(link.post(1, MIB));
  assert.equal(posts.length, 1 + 32);
  assert.match(link.refusal(2)!.message, /share of memory.limit/);
  for (const { turn } of posts) {
    assert.ok(link.senders.keepsAbandoned);
    turn!.abandon();
  }
  assert.deepEqual([link.senders.keepsAbandoned, link.refusal(1)], [false, undefined]);
});

test('a post that has waited briefly overtakes those whose senders have left', () => {
  const link = new ModelLink(100);
  const [first, left, later] = [1, 2, 3].map(() => link.post(1, 200 * KB));
  left!.turn!.abandon();
  link.run(7000);
  assert.deepEqual(link.started, [first, later, left]);
});

test('posts whose senders do not await the answer keep their order', () => {
  const link = new ModelLink(400);
  const posts = Array.from({ length: 60 }, (_, index) => {
    const post = link.post(1, 200 * KB);
    link.later(index % 2 === 0 ? 220 : 20, () => post.turn!.abandon());
    link.run(160);
    return post;
  });
  link.run(30_000);
  assert.ok(link.started.length === 60 && link.started.every((post, index) => post === posts[index]));
});

test('a small post that waits for a blocked queue holds up no other', () => {
  const link = new ModelLink(20);
  link.senders.of('a').submit({ code: 2, bytes: 100, isOrdered: false, start() {} });
  const posts = Array.from({ length: 50 }, () => link.post(1, 20 * KB));
  link.run(60_000);
  assert.ok(posts.every(({ arrivedAt }) => arrivedAt !== undefined));
});

test('the time for opening a session does not count as congestion', () => {
  const link = new ModelLink(100 * KB, 200);
  const first = link.senders.of('a').submit({ code: 1, bytes: 100 * KB, isOrdered: false, start() {} });
  link.run(3000);
  first.connected();
  link.run(200);
  first.arrived();
  for (let count = 0; count < 10; count++) link.post(1, 100 * KB);
  assert.equal(link.started.length, 10);
});

test('nothing waits for a link that is gone', () => {
  const link = new ModelLink(0);
  const posts = Array.from({ length: 10 }, () => link.post(1, 200 * KB));
  link.isUp = false;
  posts[0]!.turn!.fail();
  assert.deepEqual(link.started, posts);
});

test('random traffic starts once, keeps the order of pushes, and leaves no backlog', async () => {
  for (let seed = 1; seed <= 50; seed++) {
    const { dice } = new SimulatedRuntime(seed);
    const link = new ModelLink(2000);
    const posts: Post[] = [];
    const withdrawn = new Set<Post>();
    for (let step = 0; step < 300; step++) {
      posts.push(link.post(dice.between(1, 4), dice.pick([100, 40 * KB, 300 * KB]), dice.chance(0.5)));
      const other = dice.pick(posts);
      if (other.turn!.state === 'waiting' && dice.chance(0.3)) {
        withdrawn.add(other);
        other.turn!.fail();
      } else if (!other.turn!.isOrdered && dice.chance(0.5)) other.turn!.abandon();
      link.run(dice.between(0, 30));
    }
    link.run(30_000);
    const wanted = posts.filter((post) => !withdrawn.has(post));
    assert.ok(link.started.length === wanted.length && wanted.every((post) => post.arrivedAt), `seed ${seed}`);
    for (let code = 1; code <= 4; code++) {
      const pushes = (all: Post[]) => all.filter((post) => post.code === code && post.turn!.isOrdered);
      assert.ok(
        pushes(link.started).every((post, at) => post === pushes(wanted)[at]),
        `seed ${seed}`,
      );
    }
    assert.deepEqual([link.senders.unsentBytes, link.senders.stateOf('a').since], [0, undefined]);
  }
});
