import { type CallHandler, type ProvidedCall, response } from '@trunkline/publisher/core';
import { asJson, parseBody } from './bodies.js';
import { checkedHandler, ParsedRequest, type Report } from './requests.js';
import type { Service } from './service.js';
import { then } from './validation.js';

class Call extends ParsedRequest<ProvidedCall> {
  readonly trace: ProvidedCall['trace'];
  readonly execution: string | undefined = undefined;

  constructor(call: ProvidedCall, params: unknown, user: string | undefined) {
    super(call, params, user);
    this.trace = call.trace;
    this.execution = call.execution;
  }
}

export function callHandler(service: Service, report: Report, handler: (call: Call) => unknown): CallHandler {
  const answer = (body: unknown) => response(asJson(parseBody(service, body)), {});
  return checkedHandler<ProvidedCall>(service, report, (call, params, user) =>
    then(handler(new Call(call, params, user)), answer),
  );
}
