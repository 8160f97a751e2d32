import * as sdk from '@trunkline/subscriber';
import { useState } from 'preact/hooks';
import { Action } from '../action.js';
import { codesOf } from '../columns.js';
import { currentClient, hasToken, root } from '../dispatcher.js';
import type { GridAnswer } from '../grid.js';
import { Copy } from '../parts.js';
import { adjust, type Route } from '../route.js';
import type { ParamsField, ServiceDescription, ServiceRow } from '../rows.js';
import { type Attempt, postCommand, snippets } from '../snippets.js';
import { useView } from '../view.js';
import { type Entered, enteredParams, ParamsForm } from './params-form.js';
import { LiveOutput } from './watch.js';

/** Maximum number of services to choose from. Any other service can be opened from its own page. */
const MAX_CHOICES = 500;
/** Number of bytes of a command's answer that are shown. */
const MAX_SHOWN = 1000;

/** Subscribes to a service or sends it a command, with params from a form, and shows how to do the same from a program. */
export function TryPage({ route }: { readonly route: Route }) {
  const query = { show: 'services', where: 'kind == "live"', sort: 'from', limit: MAX_CHOICES };
  const { answer: services } = useView<GridAnswer<ServiceRow>>(query, '10s');
  const code = Number(route.query.get('code') ?? services?.items[0]?.from);
  const { answer, error } = useView<ServiceDescription>(code > 0 ? { show: 'service', code } : undefined, '10s');
  if (services === undefined) return null;
  if (services.total === 0) return <p class="empty">No live services are configured.</p>;
  const service = answer?.kind === 'live' ? answer : undefined;
  const choices =
    services.items.some(({ from }) => from === service?.from) || service === undefined
      ? services.items
      : [service, ...services.items];
  const choose = ({ currentTarget }: { currentTarget: { value: string } }) =>
    adjust(route, { code: currentTarget.value });
  return (
    <section aria-labelledby="title">
      <div class="bar">
        <h2 id="title">Try a service</h2>
        <select aria-label="service" value={service?.from ?? code} onChange={choose}>
          {choices.map((row) => (
            <option key={codesOf(row)} value={row.from}>
              {row.name} ({codesOf(row)})
            </option>
          ))}
        </select>
        {service !== undefined && service.from < service.to && (
          <input
            type="number"
            aria-label="service code"
            min={service.from}
            max={service.to}
            value={code}
            onChange={choose}
          />
        )}
      </div>
      {error !== '' && (
        <p class="alarm" role="alert">
          {error}
        </p>
      )}
      {service?.serves === 'commands' && (
        <CommandTrial
          key={`${code} ${service.from}`}
          code={code}
          fields={service.fields ?? []}
          timeoutMs={service.answerTimeMs}
        />
      )}
      {service !== undefined && service.serves !== 'commands' && (
        <Trial
          key={`${code} ${service.from}`}
          code={code}
          fields={service.fields ?? []}
          isPushed={service.push === true}
        />
      )}
    </section>
  );
}

interface TrialProps {
  readonly code: number;
  readonly fields: readonly ParamsField[];
  readonly isPushed: boolean;
}

function paramsOf(fields: readonly ParamsField[], entered: Entered): { params: string; error: string } {
  try {
    return { params: enteredParams(fields, entered), error: '' };
  } catch (failure) {
    return { params: '', error: (failure as Error).message };
  }
}

interface CommandTrialProps extends Omit<TrialProps, 'isPushed'> {
  readonly timeoutMs: number | undefined;
}

function CommandTrial({ code, fields, timeoutMs }: CommandTrialProps) {
  const [entered, setEntered] = useState<Entered>(new Map());
  const { params, error } = paramsOf(fields, entered);
  const attempt = { code, params, filter: '', root: root.href, needsToken: hasToken() };
  const send = async () => {
    const answer = await sdk.command(currentClient()!, code, { params: new TextEncoder().encode(params), timeoutMs });
    return `Completed. ${new TextDecoder().decode(answer.body.subarray(0, MAX_SHOWN))}${answer.bodyLength > MAX_SHOWN ? '…' : ''}`;
  };
  const question = <p>Send a command to service {code}? Its handler makes a real change.</p>;
  return (
    <div class="split even">
      <div class="card form">
        <ParamsForm fields={fields} entered={entered} onChange={setEntered} />
        <div class="buttons">
          {error === '' && <Action name="Send command" question={question} run={send} />}
          <output class="alarm">{error}</output>
        </div>
      </div>
      <Snippets attempt={{ ...attempt, isCommand: true }} isPushed={false} />
    </div>
  );
}

function Trial({ code, fields, isPushed }: TrialProps) {
  const [entered, setEntered] = useState<Entered>(new Map());
  const [filter, setFilter] = useState('');
  const [started, setStarted] = useState({ params: '', filter: '', on: false });
  const { params, error } = paramsOf(fields, entered);
  const start = (event: Event) => {
    event.preventDefault();
    setStarted({ params, filter, on: true });
  };
  const attempt = { code, params, filter: filter.trim(), root: root.href, needsToken: hasToken() };
  const stop = () => setStarted((before) => ({ ...before, on: false }));
  return (
    <>
      <div class="split even">
        <form class="card form" onSubmit={start}>
          <ParamsForm fields={fields} entered={entered} onChange={setEntered} />
          <label class="field">
            Filter (optional)
            <input
              name="filter"
              spellcheck={false}
              placeholder="body.price > 50.0"
              value={filter}
              onInput={(event) => setFilter(event.currentTarget.value)}
            />
          </label>
          <div class="buttons">
            <button type="submit" class="strong" disabled={error !== ''}>
              Subscribe
            </button>
            {started.on && (
              <button type="button" onClick={stop}>
                Stop
              </button>
            )}
            <output class="alarm">{error}</output>
          </div>
        </form>
        <Snippets attempt={attempt} isPushed={isPushed} />
      </div>
      <LiveOutput code={code} {...started} onEnd={stop} />
    </>
  );
}

function Snippets({ attempt, isPushed }: { readonly attempt: Attempt; readonly isPushed: boolean }) {
  const [shown, setShown] = useState('curl');
  const text = snippets[shown]!(attempt);
  return (
    <div class="card form">
      <div class="bar">
        <div class="segments">
          {Object.keys(snippets).map((name) => (
            <button type="button" key={name} aria-pressed={name === shown} onClick={() => setShown(name)}>
              {name}
            </button>
          ))}
        </div>
        <Copy text={text} />
      </div>
      <pre>{text}</pre>
      {isPushed && (
        <>
          <div class="bar">
            <b>Push an event</b>
            <Copy text={postCommand(attempt)} />
          </div>
          <pre>{postCommand(attempt)}</pre>
        </>
      )}
    </div>
  );
}
