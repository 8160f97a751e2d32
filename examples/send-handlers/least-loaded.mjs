// A send handler that sends each new request to the provider with the fewest streams. The first provider wins a tie.
//
//   "modules": { "sendHandlers": { "fewestStreams": { "path": "../examples/send-handlers/least-loaded.mjs" } } },
//   "services": [{ "code": 1001, "sendHandler": "fewestStreams" }]
//
// The default export is called once with the configured `options` and returns the handler. The dispatcher calls
// `choose` when a stream opens, and again when the stream's provider disconnects.

/** @returns {import('trunkline/dispatcher').SendHandler} */
export default function leastLoaded() {
  return {
    // `up` lists the available providers (at least one), in configuration or registration order.
    choose: (_request, up) => [up.reduce((best, provider) => (provider.load < best.load ? provider : best))],
  };
}
