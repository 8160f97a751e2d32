import { Action } from '../action.js';
import { act } from '../dispatcher.js';
import { moment, units } from '../format.js';
import type { GridAnswer } from '../grid.js';
import type { SourceRow } from '../rows.js';
import { type Me, useView } from '../view.js';

const MAX_NOTICES = 20;

/** The pauses and last errors of the sources that match a search. They are too long for the rows of the list. */
export function SourceNotices({ find, me }: { readonly find: string; readonly me: Me }) {
  const { answer } = useView<GridAnswer<SourceRow>>({ show: 'sources', find, sort: '-stale', limit: 1000 });
  const sources = (answer?.items ?? []).filter((source) => source.lastError !== '' || isSlowed(source));
  if (sources.length === 0) return null;
  return (
    <ul class="problems notices card" aria-label="pauses and last errors">
      {sources.slice(0, MAX_NOTICES).map((source) => (
        <li key={`${source.node} ${source.name} ${source.standby}`}>
          <div class="text">
            <p>
              <b>{source.name}</b>
              {source.node !== undefined && ` on ${source.node}`} {stateText(source)}
            </p>
            {source.lastError !== '' && (
              <p class="quiet">
                Last error{source.lastErrorAt > 0 && ` at ${moment(source.lastErrorAt)}`}: {source.lastError}
              </p>
            )}
          </div>
          {isSlowed(source) && source.code > 0 && me.rights.includes('reload') && <Resume source={source} />}
        </li>
      ))}
      {sources.length > MAX_NOTICES && (
        <li class="quiet">and {sources.length - MAX_NOTICES} more; search to see them</li>
      )}
    </ul>
  );
}

const isSlowed = ({ pausedUntil, pace, standby }: SourceRow): boolean => pausedUntil > 0 || (pace < 100 && !standby);

function stateText(source: SourceRow): string {
  if (source.pausedUntil > 0) return `is paused until ${moment(source.pausedUntil)}`;
  return isSlowed(source) ? `runs at ${units.percent(source.pace)} of its normal pace` : '';
}

function Resume({ source: { name, code } }: { readonly source: SourceRow }) {
  return (
    <Action
      name="Resume"
      question={
        <p>
          Resume the source {name} at its normal pace? The server has asked for fewer requests, and may block the source
          if its limit still applies.
        </p>
      }
      run={async () => {
        await act({ do: 'resumeSource', code });
        return 'Source resumed.';
      }}
    />
  );
}
