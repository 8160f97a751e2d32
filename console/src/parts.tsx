import { isFilter } from '@trunkline/dispatcher/internal/words';
import { useEffect, useRef, useState } from 'preact/hooks';

/** A button that copies text. Browsers offer the clipboard only to HTTPS and local pages. */
export function Copy({ text }: { readonly text: string }) {
  const [copied, setCopied] = useState(false);
  if (navigator.clipboard === undefined) return null;
  const copy = async () => {
    await navigator.clipboard.writeText(text);
    setCopied(true);
    setTimeout(() => setCopied(false), 1500);
  };
  return (
    <button type="button" onClick={() => void copy()}>
      {copied ? 'Copied' : 'Copy'}
    </button>
  );
}

/** A shell command with a copy button, used to suggest a next step on empty pages. */
export const Command = ({ text }: { readonly text: string }) => (
  <span class="command">
    <code>{text}</code>
    <Copy text={text} />
  </span>
);

interface FindProps {
  readonly label: string;
  readonly value: string;
  /** Example filter expression for the placeholder. */
  readonly example?: string | undefined;
  readonly onFind: (text: string) => void;
}

/** A search field. Pressing `/` focuses the field. */
export function Find({ label, value, example, onFind }: FindProps) {
  const input = useRef<HTMLInputElement>(null);
  useEffect(() => {
    const key = (event: KeyboardEvent) => {
      if (event.key !== '/' || (event.target as Element).matches('input, textarea')) return;
      event.preventDefault();
      input.current?.focus();
    };
    addEventListener('keydown', key);
    return () => removeEventListener('keydown', key);
  }, []);
  return (
    <input
      ref={input}
      class="find"
      type="search"
      aria-label={label}
      placeholder={example === undefined ? 'search' : `search, or filter such as ${example}`}
      value={value}
      spellcheck={false}
      onInput={(event) => onFind(event.currentTarget.value)}
    />
  );
}

/** Explains an empty result of a search that has an operator. The dispatcher takes an incomplete filter for text. */
export function FilterHint({ text }: { readonly text: string }) {
  if (isFilter(text) || !/[=<>&|]/.test(text)) return null;
  return (
    <span class="alarm">
      {' '}
      This is not a valid filter, so it was searched as text. A filter looks like <code>field == "value"</code> or{' '}
      <code>field &gt; 0</code>.
    </span>
  );
}

/** Maximum number of array elements or object fields shown. */
const MAX_SHOWN = 200;

/** Shows a JSON value as a collapsible tree. All content is rendered as text, never as HTML. */
export function Json({
  value,
  name,
  open = false,
}: {
  readonly value: unknown;
  readonly name?: string;
  readonly open?: boolean;
}) {
  const title = name === undefined ? undefined : <span class="member">{name}: </span>;
  if (typeof value !== 'object' || value === null || Object.keys(value).length === 0) {
    return (
      <div class="leaf">
        {title}
        <span class={typeof value === 'string' ? 'string' : ''}>{leafText(value)}</span>
      </div>
    );
  }
  const entries = Object.entries(value);
  return (
    <details class="json" open={open}>
      <summary>
        {title}
        <span class="quiet">{summaryOf(value)}</span>
      </summary>
      {entries.slice(0, MAX_SHOWN).map(([key, each]) => (
        <Json key={key} name={key} value={each} />
      ))}
      {entries.length > MAX_SHOWN && <div class="leaf quiet">and {entries.length - MAX_SHOWN} more</div>}
    </details>
  );
}

function leafText(value: unknown): string {
  if (typeof value === 'bigint') return String(value);
  return JSON.stringify(value) ?? String(value);
}

/** Returns the one-line preview of a collapsed JSON value. */
function summaryOf(value: object): string {
  const parts: string[] = [];
  let length = 0;
  for (const [key, each] of Object.entries(value)) {
    const text = typeof each === 'object' && each !== null ? (Array.isArray(each) ? '[…]' : '{…}') : leafText(each);
    const part = Array.isArray(value) ? text : `${key}: ${text}`;
    length += part.length;
    if (length > 120) {
      parts.push('…');
      break;
    }
    parts.push(part);
  }
  return Array.isArray(value) ? `[${parts.join(', ')}]` : `{${parts.join(', ')}}`;
}
