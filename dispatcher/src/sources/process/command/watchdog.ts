import { type ChildProcess, spawn } from 'node:child_process';

/**
 * Shell script of the watchdog process. A line "+ ID" on standard input registers a process group, and "- ID"
 * unregisters it. When the input ends because the parent has exited, the script terminates all registered groups.
 */
const script = `
groups=
while read -r change id; do
  rest=
  for group in $groups; do [ "$group" = "$id" ] || rest="$rest $group"; done
  groups=$rest
  [ "$change" = - ] || groups="$groups $id"
done
[ -n "$groups" ] || exit 0
for group in $groups; do kill -s TERM -- "-$group"; done
sleep "$1"
for group in $groups; do kill -s KILL -- "-$group"; done
`;

/**
 * A watchdog process that stops the running commands if this process is killed with SIGKILL. The watchdog needs a POSIX
 * shell. Without one, an orphaned command keeps running until it next writes output.
 */
export class Watchdog {
  private child: ChildProcess | undefined = undefined;

  /** @param killAfterMs Delay between SIGTERM and SIGKILL when a command is stopped. */
  constructor(readonly killAfterMs: number) {}

  add(group: number): void {
    this.child ??= this.start();
    this.send(`+ ${group}`);
  }

  remove(group: number): void {
    this.send(`- ${group}`);
  }

  /** Stops the watchdog, so that it does not keep this process alive. */
  close(): void {
    this.child?.stdin?.end();
  }

  private send(line: string): void {
    const stdin = this.child?.stdin;
    if (stdin?.writable) stdin.write(`${line}\n`);
  }

  private start(): ChildProcess {
    const seconds = String(Math.max(1, Math.ceil(this.killAfterMs / 1000)));
    // The watchdog runs in its own process group, so that it survives a signal sent to the parent's group.
    const child = spawn('/bin/sh', ['-c', script, 'trunkline-guard', seconds], {
      detached: true,
      stdio: ['pipe', 'ignore', 'ignore'],
    });
    const ignore = () => {};
    child.on('error', ignore);
    child.stdin.on('error', ignore);
    return child;
  }
}
