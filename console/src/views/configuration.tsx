import { useLayoutEffect, useState } from 'preact/hooks';
import { Action } from '../action.js';
import { act } from '../dispatcher.js';
import { moment } from '../format.js';
import type { GridAnswer } from '../grid.js';
import { Copy } from '../parts.js';
import { addressOf } from '../route.js';
import type { NodeRow } from '../rows.js';
import { useView } from '../view.js';

interface EntryChanges {
  readonly added: readonly string[];
  readonly removed: readonly string[];
  readonly changed: readonly { readonly name: string; readonly fields: readonly string[] }[];
}

interface ReloadAnswer extends EntryChanges {
  readonly unchanged: boolean;
  readonly queues?: EntryChanges;
  readonly live: readonly string[];
  readonly restart: readonly string[];
  readonly effects: readonly { readonly kind: string; readonly text: string }[];
  /** Only in a dry run. */
  readonly digest?: string;
}

/** Shows the active configuration. A reload is first previewed with a dry run and can then be applied. */
export function ConfigurationPage({ node }: { readonly node: string | undefined }) {
  const { answer: nodes } = useView<GridAnswer<NodeRow>>(
    node === undefined ? undefined : { show: 'nodes', sort: 'node', where: 'share > 0' },
    '5s',
  );
  const { answer, error } = useView<Readonly<Record<string, unknown>>>({ show: 'configuration', node }, '5s');
  const [preview, setPreview] = useState<(ReloadAnswer & { readonly readAt: number }) | undefined>(undefined);
  const [applied, setApplied] = useState<ReloadAnswer | undefined>(undefined);
  const [refusal, setRefusal] = useState('');
  const plan = () => act<ReloadAnswer>({ do: 'reload', dryRun: true, node });
  // A plan is relative to the active configuration, which another operator or a restart can change.
  useLayoutEffect(() => setPreview(undefined), [answer]);
  // The first answer would discard a preview that has overtaken it.
  const isLoading = answer === undefined && error === '';
  const dryRun = async () => {
    setApplied(undefined);
    try {
      setPreview({ ...(await plan()), readAt: Date.now() });
      setRefusal('');
    } catch (failure) {
      setPreview(undefined);
      setRefusal((failure as Error).message);
    }
  };
  return (
    <section aria-labelledby="title">
      <div class="bar">
        <h2 id="title">Configuration{node !== undefined && ` of ${node}`}</h2>
        {nodes?.items
          .filter((other) => other.node !== node)
          .map(({ node: name }) => (
            <a key={name} class="button" href={addressOf('configuration', { node: name })}>
              {name}
            </a>
          ))}
        <button type="button" disabled={isLoading} onClick={() => void dryRun()}>
          Preview reload
        </button>
        {preview !== undefined && (
          <Action
            name="Reload"
            read={plan}
            readsOnce
            question={(changes: ReloadAnswer) => (
              <>
                <p>Reload the configuration file? Either all changes are applied or none.</p>
                <Changes changes={changes} />
              </>
            )}
            run={async ({ digest }) => {
              setPreview(undefined);
              const done = await act<ReloadAnswer>({ do: 'reload', digest, node });
              setApplied(done);
              return done.unchanged ? 'No changes to apply.' : 'Configuration reloaded.';
            }}
          />
        )}
      </div>
      {(refusal || error) !== '' && (
        <p class="alarm reasons" role="alert">
          {refusal || error}
        </p>
      )}
      {applied !== undefined && !applied.unchanged && <h3>Applied changes</h3>}
      {applied !== undefined && <Changes changes={applied} />}
      {preview !== undefined && (
        <>
          <p class="quiet">Preview of the file as of {moment(preview.readAt)}. It does not include later edits.</p>
          <Changes changes={preview} />
        </>
      )}
      {answer?.written !== undefined && <Written sections={answer.written as object} />}
    </section>
  );
}

/** Maximum number of entries shown of a list, such as the services. */
const MAX_ENTRIES = 500;

/** Formats JSON with one line for each value that fits, as people write configuration files. */
function formatted(value: unknown, indent = ''): string {
  if (typeof value !== 'object' || value === null)
    return typeof value === 'bigint' ? String(value) : JSON.stringify(value);
  const isList = Array.isArray(value);
  const entries = Object.entries(value);
  const parts = entries
    .slice(0, MAX_ENTRIES)
    .map(([key, item]) => (isList ? '' : `${JSON.stringify(key)}: `) + formatted(item, `${indent}  `));
  if (entries.length > MAX_ENTRIES) parts.push(`… ${entries.length - MAX_ENTRIES} more`);
  const [open, close] = isList ? ['[', ']'] : ['{ ', ' }'];
  const line = open + parts.join(', ') + close;
  if (indent.length + line.length <= 100 && !line.includes('\n')) return line;
  return `${open.trim()}\n${parts.map((part) => `${indent}  ${part}`).join(',\n')}\n${indent}${close.trim()}`;
}

function Written({ sections }: { readonly sections: object }) {
  const text = formatted(sections);
  return (
    <div class="card form">
      <div class="bar">
        <p class="quiet">The file as it was last loaded, without comments and secrets.</p>
        <Copy text={text} />
      </div>
      <pre>{text}</pre>
    </div>
  );
}

const entryRows = ({ added, removed, changed }: EntryChanges, prefix = ''): [string, readonly string[]][] => [
  [`${prefix}added`, added],
  [`${prefix}removed`, removed],
  [`${prefix}changed`, changed.map(({ name, fields }) => `${name} (${fields.join(', ')})`)],
];

/** The effects that widen access or make messages unavailable. */
const ALARMING = ['granted', 'unrestricted', 'deleted', 'hidden', 'passed', 'ended', 'unapplied', 'warning'];

function Changes({ changes }: { readonly changes: ReloadAnswer }) {
  const { unchanged, queues, live, restart, effects } = changes;
  const rows: [string, readonly string[]][] = [
    ...entryRows(changes),
    ...(queues === undefined ? [] : entryRows(queues, 'queues ')),
    ['applied immediately', live],
    ['needs a restart', restart],
  ];
  return (
    <>
      {unchanged && <output>No changes: the file matches the active configuration.</output>}
      <dl class="changes">
        {rows
          .filter(([, names]) => names.length > 0)
          .map(([title, names]) => (
            <div key={title}>
              <dt>{title}</dt>
              <dd>{names.join(', ')}</dd>
            </div>
          ))}
        {effects.length > 0 && (
          <div>
            <dt>effects</dt>
            <dd>
              {effects.map(({ kind, text }) => (
                <div key={text} class={ALARMING.includes(kind) ? 'alarm' : undefined}>
                  {text}
                </div>
              ))}
            </dd>
          </div>
        )}
      </dl>
    </>
  );
}
