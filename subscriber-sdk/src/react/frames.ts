type RequestFrame = (callback: () => void) => unknown;
const page = globalThis as { requestAnimationFrame?: RequestFrame };

/** A frame that takes longer than this many milliseconds is followed by a rest. */
const SLOW_FRAME = 16;
const LONGEST_REST = 500;
/** A hidden page has no frames, so its tasks run after this many milliseconds. */
const LONGEST_WAIT = 1000;

const due = new Set<() => void>();
/** The function with which the next frame was requested. A request is lost when a test replaces the function. */
let requestedWith: RequestFrame | undefined;
let restUntil = 0;
let deadline: ReturnType<typeof setTimeout> | undefined;

/**
 * Runs a task once before the next frame, however often it is scheduled. All tasks share one callback, so that React
 * renders their changes together.
 *
 * The task runs at once where there are no frames, and in React's test environment, where `act` does not wait for one.
 */
export function inNextFrame(task: () => void): void {
  const request = page.requestAnimationFrame;
  if (request === undefined || 'IS_REACT_ACT_ENVIRONMENT' in page) {
    task();
    return;
  }
  due.add(task);
  deadline ??= setTimeout(runDue, LONGEST_WAIT);
  if (requestedWith === request) return;
  requestedWith = request;
  request(onFrame);
}

export function cancelFrame(task: () => void): void {
  due.delete(task);
}

/** Runs the tasks that wait for a frame now. */
export function runDue(): void {
  clearTimeout(deadline);
  deadline = undefined;
  for (const task of [...due]) if (due.delete(task)) task();
}

/**
 * Browsers prefer frames to WebSocket messages, so slow renders in a row would leave too little time to read, and the
 * page would fall further and further behind. After a slow frame, the tasks therefore rest for as long as it took.
 */
function onFrame(): void {
  const start = performance.now();
  if (start < restUntil) {
    page.requestAnimationFrame?.(onFrame);
    return;
  }
  requestedWith = undefined;
  runDue();
  // The timer fires after React's render and the browser's layout and paint.
  setTimeout(() => {
    const end = performance.now();
    if (end - start > SLOW_FRAME) restUntil = end + Math.min(LONGEST_REST, end - start);
  }, 0);
}
