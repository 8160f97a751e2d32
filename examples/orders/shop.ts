import { call, command, defineContract, push, queue, table, value } from 'trunkline/contract';
import * as z from 'zod';

const Order = z.object({ id: z.int(), item: z.string().min(1), status: z.enum(['placed', 'shipped']) });
const OrderId = Order.pick({ id: true });

export default defineContract({
  orders: table(1100, { perUser: true, body: Order }),
  eta: value(1101, { perUser: true, params: OrderId, body: z.object({ minutes: z.int() }) }),
  quote: call(1120, {
    public: true,
    params: z.object({ kg: z.number().positive().max(30) }),
    body: z.object({ cents: z.int() }),
  }),
  place: command(1121, { perUser: true, params: Order.pick({ item: true }), body: OrderId }),
  inbox: push(1300, { perUser: true, body: z.string() }),
  ship: queue(4001, { body: OrderId, deadLetter: 4002 }),
});
