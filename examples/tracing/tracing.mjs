import { context, propagation, ROOT_CONTEXT, SpanStatusCode, trace } from '@opentelemetry/api';
import { ConsoleSpanExporter, NodeTracerProvider, SimpleSpanProcessor } from '@opentelemetry/sdk-trace-node';

new NodeTracerProvider({ spanProcessors: [new SimpleSpanProcessor(new ConsoleSpanExporter())] }).register();

/** Returns the traceparent and tracestate of the active span. */
export function currentTrace() {
  const carrier = {};
  propagation.inject(context.active(), carrier);
  return carrier;
}

/** Runs work in a span that continues the trace in carrier, or else starts a new trace. */
export function inSpan(name, carrier, work) {
  const parent = propagation.extract(ROOT_CONTEXT, carrier);
  return trace.getTracer('shop').startActiveSpan(name, {}, parent, async (span) => {
    try {
      return await work();
    } catch (error) {
      span.setStatus({ code: SpanStatusCode.ERROR });
      throw error;
    } finally {
      span.end();
    }
  });
}
