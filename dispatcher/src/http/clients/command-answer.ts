import { TrunklineError } from '@trunkline/proto/internal';
import { unknownOutcome } from '../../streams/commands/command.js';
import { CommandError, SessionError } from './errors.js';
import { RequestAnswer } from './request-answer.js';

/** Waits for the outcome of a command (PROTOCOL.md §43). */
export class CommandAnswer extends RequestAnswer {
  /** A command that still waits is cancelled first, so that the caller receives a retryable error. */
  protected override timedOut(): void {
    const stream = this.request.member()?.lane.stream;
    if (stream?.command?.isWaiting && stream.members === 1) stream.end(stream.command.overdue(this.timeoutMs));
    else super.timedOut();
  }

  protected override retryOrFail(): void {
    this.closed(new TrunklineError('SESSION_LOST', 'its answer was lost'));
  }

  /** Only a refusal or the end of the stream says what has become of the command. */
  override closed(reason: TrunklineError): void {
    if (this.isSettled) return;
    if (reason instanceof SessionError) super.closed(new CommandError(reason.code, reason.message, reason));
    else super.closed(new TrunklineError('OUTCOME_UNKNOWN', unknownOutcome(reason.message).message));
  }
}
