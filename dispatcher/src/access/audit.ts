import { type Log, printableJson, silentLog } from '@trunkline/proto/internal';
import { RecentEntries } from './recent-entries.js';

/**
 * Number of operators' actions, and of other entries, that are kept for the audit view.
 * @limit Audit entries in memory | {count} admin actions and {count} others | Older entries are only in the audit file.
 */
const MAX_ENTRIES = 1000;
/** Time window in which consecutive identical entries are merged, in milliseconds. */
export const MERGE_WINDOW_MS = 1000;

/** Maximum length of a recorded name or target. Clients choose most of these values. */
const MAX_TEXT = 1024;

/** The client that performed an action or was denied access. */
export interface AuditSubject {
  /** ID of the client's session. 0 if the client has no session, as with an HTTP request or a failed login. */
  readonly session: number;
  /** Name of the client's token or JWT subject. */
  readonly name: string;
  readonly role: string;
  readonly address: string;
}

/** Why a connected client has lost its access. */
export interface Revocation {
  readonly reason: string;
  /** Whether its token has reached the end of its lifetime, which is no failure. */
  readonly isExpiry?: boolean | undefined;
}

export interface AuditEntry extends AuditSubject {
  /** Time of the first occurrence, in milliseconds since the Unix epoch. */
  readonly time: number;
  readonly action: string;
  /** Target of the action, such as a service code, a session ID or a queue name. */
  readonly target: string;
  /** `ok` or an error code. */
  readonly result: string;
  /** Number of identical events merged into this entry, within about one second. */
  count: number;
}

/**
 * Audit log of operator actions and denied requests. Keeps recent entries for the audit view, and writes each entry as
 * a line of JSON if a file is configured. Entries never contain tokens or params.
 */
export class AuditTrail {
  private readonly actions = new RecentEntries<AuditEntry>(MAX_ENTRIES);
  /** Denials and expiries, which any client can cause in any number. */
  private readonly routine = new RecentEntries<AuditEntry>(MAX_ENTRIES);
  private added = 0;
  private last: { entry: AuditEntry; until: number; writtenCount: number } | undefined = undefined;
  /** Cumulative event counts by result code, for metrics. */
  readonly results = new Map<string, number>();
  /** Returns the reason why the audit file cannot be written, or undefined if it can or none is configured. */
  fileError: () => string | undefined = () => undefined;
  /** Called for every event with the result UNAUTHENTICATED, except an expiry. */
  onAuthenticationFailure: (reason: string) => void = () => {};
  /** Called for every event with the result FORBIDDEN. */
  onDenial: (what: string) => void = () => {};
  /** Receives the admin actions that were not denied, so that they outlast a restart without an audit file. */
  log: Log = silentLog;

  /**
   * @param date Returns the time in milliseconds since the Unix epoch.
   * @param write Appends a line to the audit file without blocking.
   */
  constructor(
    private readonly date: () => number,
    public write: ((line: string) => void) | undefined = undefined,
  ) {}

  note(subject: AuditSubject, action: string, target: string, result: string): void {
    this.add(subject, action, target, result);
    if (result === 'UNAUTHENTICATED') this.onAuthenticationFailure(`"${action}" requires other credentials`);
  }

  /**
   * Notes an admin action, which routine entries never displace unless it was denied.
   * @param level Of its line in the main log.
   */
  noteAction(subject: AuditSubject, action: string, target: string, result: string, level: keyof Log = 'info'): void {
    if (result === 'FORBIDDEN' || result === 'UNAUTHENTICATED') {
      this.note(subject, action, target, result);
      return;
    }
    this.add(subject, action, target, result, this.actions);
    const { session, name, role, address } = subject;
    const client = { user: name.slice(0, MAX_TEXT), role, session, address };
    this.log[level]({ action, target: target.slice(0, MAX_TEXT), result, ...client }, 'admin action');
  }

  /** @param name The client's self-reported name. */
  noteRefusedLogin(name: string, address: string, result: string, reason: string): void {
    this.add({ session: 0, name: '', role: '', address }, 'enter', name, result);
    if (result === 'UNAUTHENTICATED') this.onAuthenticationFailure(reason);
  }

  noteRevocation(subject: AuditSubject, { reason, isExpiry }: Revocation): void {
    this.add(subject, 'revoke', reason, 'UNAUTHENTICATED');
    if (!isExpiry) this.onAuthenticationFailure(`access was revoked: ${reason}`);
  }

  private add(subject: AuditSubject, action: string, target: string, result: string, kept = this.routine): void {
    const { session, name, role, address } = subject;
    if (result === 'FORBIDDEN') this.onDenial(denialOf(role, action, target));
    const texts = { name: name.slice(0, MAX_TEXT), role, address, action, target: target.slice(0, MAX_TEXT) };
    this.results.set(result, (this.results.get(result) ?? 0) + 1);
    const now = this.date();
    const entry = { time: now, session, ...texts, result, count: 1 };
    const last = this.last?.entry;
    if (last !== undefined && now < this.last!.until && isSame(last, entry)) {
      last.count++;
      return;
    }
    this.flush();
    this.last = { entry, until: now + MERGE_WINDOW_MS, writtenCount: 1 };
    kept.add(kept === this.actions ? `${action} ${role}` : '', this.added++, entry);
    this.write?.(lineOf(entry));
  }

  /**
   * If repeated events were merged into the last audit entry, writes that entry to the file again with its current count.
   */
  flush(): void {
    const { last } = this;
    if (last === undefined || last.entry.count === last.writtenCount) return;
    last.writtenCount = last.entry.count;
    this.write?.(lineOf(last.entry));
  }

  /** Returns the recent entries, newest first. */
  newest(): AuditEntry[] {
    return [...this.actions.all(), ...this.routine.all()].sort((a, b) => b.order - a.order).map(({ entry }) => entry);
  }
}

/** Clients choose names and targets, and the file may be shown in a terminal. */
const lineOf = (entry: AuditEntry): string => `${printableJson(JSON.stringify(entry))}\n`;

/** Describes a denial for the problem list, without the names and filters that only the permission `audit` shows. */
function denialOf(role: string, action: string, target: string): string {
  const [code] = /^\d+\b(?![.:])/.exec(target) ?? [];
  return `${action}${code === undefined ? '' : ` ${code}`}${role === '' ? '' : ` for the role "${role}"`}`;
}

/** Whether two events are the same action by the same client, possibly over different connections. */
function isSame(a: AuditEntry, b: AuditEntry): boolean {
  const isSameAction = a.action === b.action && a.target === b.target && a.result === b.result;
  const isSameClient = a.session === b.session && a.name === b.name && a.role === b.role;
  return isSameAction && isSameClient && (a.address === b.address || hostOf(a.address) === hostOf(b.address));
}

/** Removes the connection number and the client's port from an address. */
function hostOf(address: string): string {
  return address.replace(/#\d+/, '').replace(/:\d+$/, '');
}
