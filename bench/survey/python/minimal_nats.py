"""The least that a NATS client does for requests and replies. It has no timeouts, reconnection or error handling."""

import asyncio
import itertools


class Nats(asyncio.Protocol):
    def __init__(self):
        self._loop = asyncio.get_running_loop()
        self._input = b""
        self._output = []
        self._listeners = []
        self._numbers = itertools.count()
        self._replies = {}
        self._tasks = set()

    @classmethod
    async def connect(cls, address):
        host, port = address.split(":")
        _, client = await asyncio.get_running_loop().create_connection(cls, host, int(port))
        return client

    def connection_made(self, transport):
        self._transport = transport
        self._inbox = b"inbox.%d." % transport.get_extra_info("sockname")[1]
        self._write(b'CONNECT {"verbose":false}\r\n')
        self.subscribe(self._inbox + b"*", lambda subject, _, body: self._replies.pop(subject).set_result(body))

    def _write(self, data):
        if not self._output:
            self._loop.call_soon(self._flush)
        self._output.append(data)

    def _flush(self):
        self._transport.write(b"".join(self._output))
        self._output.clear()

    def data_received(self, data):
        data, at = self._input + data, 0
        while (end := data.find(b"\r\n", at)) >= 0:
            words = data[at:end].split()
            if words[0] == b"MSG":
                start, end = end + 2, end + 2 + int(words[-1])
                if end + 2 > len(data):
                    break
                self._listeners[int(words[2])](words[1], words[3], data[start:end])
            elif words[0] == b"PING":
                self._write(b"PONG\r\n")
            at = end + 2
        self._input = data[at:]

    def subscribe(self, subject, listener):
        self._write(b"SUB %s %d\r\n" % (subject, len(self._listeners)))
        self._listeners.append(listener)

    def publish(self, subject, body, reply=b""):
        self._write(b"PUB %s %s %d\r\n%s\r\n" % (subject, reply, len(body), body))

    def request(self, subject, body):
        reply = b"%s%d" % (self._inbox, next(self._numbers))
        future = self._replies[reply] = self._loop.create_future()
        self.publish(subject, body, reply)
        return future

    def serve(self, subject, handler):
        """Runs the handler of each request in its own task."""

        async def answer(reply, body):
            self.publish(reply, await handler(body))

        def start(_, reply, body):
            self._tasks.add(task := asyncio.create_task(answer(reply, body)))
            task.add_done_callback(self._tasks.discard)

        self.subscribe(subject, start)
