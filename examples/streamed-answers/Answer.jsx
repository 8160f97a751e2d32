// The page of docs/streamed-answers.md.
import { useEffect, useState } from 'react';
import { useValue } from 'trunkline/react';

// Posts and loads can overtake each other. The text only grows, and an ended answer does not resume.
const newer = (old, next) =>
  next.state !== 'writing' || (old.state === 'writing' && next.text.length > old.text.length) ? next : old;

export function Answer({ id }) {
  const [answer, setAnswer] = useState({ text: '', state: 'writing' });
  const [problem, setProblem] = useState('');
  const { value } = useValue(1003, { id });
  useEffect(() => {
    if (value) setAnswer((old) => newer(old, value));
  }, [value]);
  useEffect(() => {
    if (answer.state !== 'writing') return;
    async function load() {
      try {
        const response = await fetch(`/answers/${encodeURIComponent(id)}`, { signal: AbortSignal.timeout(10_000) });
        if (!response.ok) throw new Error(`the application answered ${response.status}`);
        const saved = await response.json();
        setAnswer((old) => newer(old, saved));
        setProblem('');
      } catch (error) {
        setProblem(error.message);
      }
    }
    load();
    const timer = setInterval(load, 5000);
    return () => clearInterval(timer);
  }, [id, answer.state]);
  return (
    <>
      <p className={answer.state}>
        {answer.text}
        {answer.state === 'failed' && ' (interrupted)'}
      </p>
      {answer.state === 'writing' && problem && <small role="alert">The answer may have stopped: {problem}</small>}
    </>
  );
}
