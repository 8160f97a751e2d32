import { connect, response } from 'trunkline/publisher';
import { Quote } from './schema.mjs';

const provider = await connect('tcp://127.0.0.1:7400');
provider.provideCall(1003, ({ params }) => {
  const quote = { symbol: params.symbol, price: 42.5 };
  return response(Quote.encode(quote).finish(), {
    contentType: 'application/x-protobuf',
    attrs: { price: quote.price },
  });
});
