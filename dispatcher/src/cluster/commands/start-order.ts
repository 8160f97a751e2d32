import type { Command } from '../../streams/commands/command.js';

/**
 * Lets held commands proceed in their order of arrival, per service code. A command that follows another one delays
 * nobody, and loses its place when a later command proceeds.
 */
export class StartOrder {
  /** By service code. The value of a command is true if it waits only for earlier ones. */
  private readonly lines = new Map<number, Map<Command, boolean>>();

  has(command: Command): boolean {
    return this.lines.get(command.stream.code)?.has(command) === true;
  }

  /** Holds a command until `ready` is called. */
  add(command: Command): void {
    const { code } = command.stream;
    if (!this.lines.has(code)) this.lines.set(code, new Map());
    this.lines.get(code)!.set(command, false);
    command.hold();
  }

  /** Holds a command that needs no claim, if an earlier one is held. */
  addIfBehind(command: Command): void {
    const { code } = command.stream;
    const line = this.lines.get(code);
    if (line === undefined) return;
    if (line.keys().every(({ isFollowing }) => isFollowing)) {
      this.lines.delete(code);
      return;
    }
    line.set(command, true);
    command.hold();
  }

  ready(command: Command): void {
    const { code } = command.stream;
    this.lines.get(code)!.set(command, true);
    this.advance(code);
  }

  /** Returns whether the command had a place. */
  remove(command: Command): boolean {
    const { code } = command.stream;
    const line = this.lines.get(code);
    if (line?.delete(command) !== true) return false;
    if (line.size === 0) this.lines.delete(code);
    return true;
  }

  advance(code: number): void {
    const passed: Command[] = [];
    for (const [command, isReady] of this.lines.get(code) ?? []) {
      if (!isReady && !command.isFollowing) return;
      passed.push(command);
      if (!isReady) continue;
      for (const each of passed.splice(0)) this.remove(each);
      command.proceed();
    }
  }
}
