import { printable } from '@trunkline/proto/internal';
import type { ViewRow } from './columns.js';

const TITLES: Readonly<Record<string, readonly string[]>> = {
  access: ['granted', 'revoked', 'unrestricted', 'restricted', 'conditions'],
  messages: ['deleted', 'hidden', 'restored', 'passed'],
  streams: ['ended', 'moved', 'restarted', 'uncached'],
};

/** Formats the effects in the answer to a reload or a declaration. */
export function effectLines({ effects = [] }: ViewRow): string[] {
  return (effects as { kind: string; text: string }[]).map(({ kind, text }) => {
    const title = Object.keys(TITLES).find((name) => TITLES[name]!.includes(kind)) ?? 'warning';
    return `${title}: ${printable(text)}`;
  });
}
