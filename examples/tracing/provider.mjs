import { connect } from 'trunkline/publisher';
import { currentTrace, inSpan } from './tracing.mjs';

const provider = await connect('tcp://127.0.0.1:7400');
provider.provideCall(1002, ({ params, trace }) =>
  inSpan('place order', trace, async () => {
    await provider.publish(4001, { order: params.id }, { attrs: currentTrace() });
    return { status: 'placed' };
  }),
);
