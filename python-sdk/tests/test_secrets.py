import copy
import functools
import gc
import pickle
import traceback
import types

import pytest
from support import KEYED, PLAIN, QUEUE

import trunkline

TOKEN = "top-secret-0123456789abcdef0123456789"
CODE = (type, types.ModuleType, types.FunctionType, types.FrameType, types.CoroutineType)


def reachable(*roots):
    """Yields everything that attributes and containers lead to."""
    seen, pending = {}, list(roots)
    while pending:
        value = pending.pop()
        if id(value) not in seen and not isinstance(value, CODE):
            seen[id(value)] = value
            yield value
            pending += gc.get_referents(value)


@pytest.mark.parametrize("is_function", [False, True])
def test_no_attribute_at_any_depth_has_the_token(start_dispatcher, is_function):
    address = start_dispatcher(tokens=[TOKEN]).address
    with trunkline.sync.connect(address, token=functools.partial(str, TOKEN) if is_function else TOKEN) as client:
        client.provide(PLAIN)(lambda: 1)
        objects = [
            client,
            client.request(PLAIN),
            client.subscribe(KEYED),
            client.table(KEYED),
            client.consumer(QUEUE, group=None),
        ]
        texts = [repr(value) for value in reachable(*objects) if isinstance(value, str | bytes | bytearray)]
    assert repr(address) in texts
    assert [text for text in texts if TOKEN in text] == []


@pytest.mark.parametrize(
    "form",
    ["ws://user:{}@127.0.0.1", "amqp://user:{}@127.0.0.1", "ws://user:{}/a@127.0.0.1", "ws://127.0.0.1:x/?token={}"],
)
def test_the_error_for_an_address_has_no_credentials(form):
    with pytest.raises(trunkline.TrunklineError, match="address") as raised:
        trunkline.sync.connect(form.format(TOKEN))
    assert TOKEN not in "".join(traceback.format_exception(raised.value))


def test_a_logged_or_serialized_message_has_only_its_own_data(address, n):
    with trunkline.sync.connect(address) as client:
        client.publish_many(QUEUE + n, ["other", trunkline.Publication("mine", key="k"), "other"])
        with client.consumer(QUEUE + n, group="g") as jobs:
            _, job, _ = (jobs.receive() for _ in range(3))
            for text in (repr(job), repr(pickle.dumps(job)), repr(pickle.dumps(copy.deepcopy(job)))):
                assert "mine" in text and "other" not in text
            assert pickle.loads(pickle.dumps(job)).key == "k"
            copy.copy(job).ack()
