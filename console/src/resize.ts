/**
 * Calls `run` in the next frame after an element is resized. The delay avoids an observer loop if `run` resizes the
 * element again. Returns a function that stops observing.
 */
export function onResize(element: Element, run: () => void): () => void {
  let frame = 0;
  const observer = new ResizeObserver(() => {
    cancelAnimationFrame(frame);
    frame = requestAnimationFrame(run);
  });
  observer.observe(element);
  return () => {
    cancelAnimationFrame(frame);
    observer.disconnect();
  };
}
