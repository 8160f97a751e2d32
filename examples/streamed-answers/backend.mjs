// The backend of docs/streamed-answers.md. `db` stands for your database, which must outlast a restart.
import { setTimeout as sleep } from 'node:timers/promises';

export async function writeAnswer(db, id, tokens) {
  let text = '';
  let state = 'writing';
  (async () => {
    for await (const token of tokens) text += token;
    state = 'done';
  })().catch((error) => {
    console.error(error);
    state = 'failed';
  });
  for (;;) {
    const answer = { text, state };
    await db.set(id, { ...answer, savedAt: Date.now() });
    // The next post or the database makes up for a failed post.
    await post(id, answer).catch((error) => console.warn(error.message));
    if (answer.state !== 'writing') return;
    await sleep(200);
  }
}

async function post(id, answer) {
  const response = await fetch(
    `http://127.0.0.1:7480/services/answer/publish?params.id=${encodeURIComponent(id)}&timeout=2s`,
    {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify(answer),
      signal: AbortSignal.timeout(3000),
    },
  );
  const result = await response.text();
  if (!response.ok) throw new Error(`the answer was not posted: ${result}`);
}

export async function readAnswer(db, id) {
  const saved = await db.get(id);
  if (!saved) return undefined;
  // The writer also saves while the model is silent, so an old entry means that it has stopped.
  const isAbandoned = saved.state === 'writing' && Date.now() - saved.savedAt > 15_000;
  return { text: saved.text, state: isAbandoned ? 'failed' : saved.state };
}
