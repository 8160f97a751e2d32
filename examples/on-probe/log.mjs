// A probe listener that writes a JSON line to standard error whenever a provider answers or sends a liveness probe.
//
//   "modules": { "onProbe": { "log": { "path": "../examples/on-probe/log.mjs" } } },
//   "services": [{ "code": 1001, "probeAfter": "5s", "onProbe": "log" }]
//
// The listener runs on the dispatcher's event loop and must not block.

/** @returns {import('trunkline/dispatcher').ProbeListener} */
export default function log() {
  return {
    // `params` is a binary string with one character per byte.
    onProbe({ code, provider, params, reply }) {
      const text = new TextDecoder().decode(Uint8Array.from(params, (char) => char.charCodeAt(0)));
      process.stderr.write(
        `${JSON.stringify({ msg: reply ? 'probe answered' : 'probed', code, provider, params: text })}\n`,
      );
    },
  };
}
