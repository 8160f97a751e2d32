let id = 0;

/** Keeps `inFlight` requests with distinct params open for `ms`, and returns their number and rate. */
export async function callRate(request, { inFlight, ms }) {
  const begin = performance.now();
  let count = 0;
  const loop = async () => {
    for (; performance.now() < begin + ms; count++) {
      const params = { id: id++ };
      if ((await request(params)).id !== params.id) throw new Error(`request ${params.id} got another answer`);
    }
  };
  await Promise.all(Array.from({ length: inFlight }, loop));
  return { count, rate: (1000 * count) / (performance.now() - begin) };
}
