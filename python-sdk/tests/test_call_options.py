"""Execution keys and trace contexts (PROTOCOL.md §32)."""

import asyncio
import dataclasses
import itertools
import pickle
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from support import CACHED, PATIENCE, PLAIN, in_loop

import trunkline
from trunkline import Request, TrunklineError, sync

PARENT = {"traceparent": f"00-{'1' * 32}-{'1' * 16}-01"}
TRACE = {**PARENT, "tracestate": "shop=1"}
OTHER = {"traceparent": f"00-{'2' * 32}-{'2' * 16}-01"}


@in_loop
async def test_calls_share_a_run_only_if_their_keys_are_equal(address, n):
    runs = itertools.count()

    async def count():
        return next(runs)

    async with trunkline.connect(address) as client:
        client.provide(PLAIN + n)(count)
        answers = await asyncio.gather(*(client.request(PLAIN + n, execution=k) for k in ["a", "a", "日" * 256, None]))
        assert [each.json() for each in answers] == [0, 0, 1, 2]


def test_blocking_calls_with_different_keys_run_side_by_side_with_their_own_traces(address, n):
    both = threading.Barrier(2, timeout=PATIENCE)

    def meet():
        both.wait()
        return trunkline.trace_context()

    with sync.connect(address) as client, ThreadPoolExecutor() as pool:
        client.provide(PLAIN + n)(meet)
        calls = [pool.submit(client.request, PLAIN + n, execution=str(each), trace=each) for each in (TRACE, OTHER)]
        assert [each.result().json() for each in calls] == [TRACE, OTHER]


@pytest.mark.parametrize("key", ["", "k" * 257, "😀" * 129, "\ud800", 7], ids=range(5))
def test_an_invalid_key_is_rejected(address, key):
    with sync.connect(address) as client, pytest.raises(TrunklineError, match="execution") as caught:
        client.request(PLAIN, execution=key)
    assert caught.value.code == "OPTION_INVALID"


@in_loop
async def test_traces_affect_neither_sharing_nor_caching(address, n):
    async def echo(request):
        return [request.trace, trunkline.trace_context()]

    async with trunkline.connect(address) as client:
        client.provide(CACHED + n, raw=True)(echo)
        shared = await asyncio.gather(*(client.request(CACHED + n, trace=each) for each in (TRACE, OTHER)))
        cached = await client.request(CACHED + n, trace=OTHER)
        assert [each.json() for each in [*shared, cached]] == [[TRACE, TRACE]] * 3
        assert trunkline.trace_context() == {}


def test_invalid_and_oversized_trace_values_are_dropped(address, n):
    with sync.connect(address) as client:
        client.provide(PLAIN + n)(lambda: trunkline.trace_context())
        for trace in [None, "text", {}, {"traceparent": "00-1"}, {"traceparent": 7}, {"tracestate": "a=1"}]:
            assert client.request(PLAIN + n, trace=trace).json() == {}
        for state in [None, "a", "a=\ud800", "a=" + "x" * 511]:
            assert client.request(PLAIN + n, trace={**PARENT, "tracestate": state}).json() == PARENT


def test_a_trace_is_no_field_of_a_request(address, n):
    def describe(request):
        plain = Request(PLAIN + n, b"")
        assert dataclasses.astuple(request) == (PLAIN + n, b"")
        assert list(dataclasses.asdict(request)) == list(Request.__match_args__) == ["code", "params_bytes"]
        assert {request, pickle.loads(pickle.dumps(request))} == {plain}
        return [request.trace, plain.trace]

    with sync.connect(address) as client:
        client.provide(PLAIN + n, raw=True)(describe)
        assert client.request(PLAIN + n, trace=TRACE).json() == [TRACE, {}]
