"""The encodings, checked against the golden fixtures and the protobuf schema."""

import base64
import dataclasses
import enum
import json
import math
import re

import pytest
from support import REPOSITORY

from trunkline import TrunklineError, _payloads
from trunkline._content import Content, Meta, decode_meta, encode_meta
from trunkline._params import decode_params, encode_params
from trunkline._protobuf import Payload
from trunkline._wire import BatchError, Frame, Route, Type, encode_message, split_batch

# The payloads of relays, cluster nodes and built-in sources.
UNUSED_PAYLOADS = {"Routes", "Route", "ServiceFacts", "Share", "Demand", "SavedRecord", "Invalidation", "QueryRun"} | {
    f"Source{name}" for name in ("Report", "Figures", "Claim", "Grants", "Grant", "Handover")
}


def fixtures(name):
    entries = json.loads((REPOSITORY / f"proto/fixtures/{name}.json").read_text("utf-8"))
    return pytest.mark.parametrize("fixture", entries, ids=[each["name"] for each in entries])


def json_form(value):
    """Converts a payload to protobuf's JSON mapping, with all integers as strings."""
    if isinstance(value, Payload):
        fields = {name: each for name, each in vars(value).items() if each or (name == "exit" and each == 0)}
        return {re.sub("_(.?)", lambda found: found[1].upper(), name): json_form(each) for name, each in fields.items()}
    if isinstance(value, dict):
        return {name: json_form(each) for name, each in value.items()}
    if isinstance(value, list):
        return [json_form(each) for each in value]
    if isinstance(value, bytes):
        return base64.b64encode(value).decode()
    return {"LIVE": "1", "AFTER": "2"}.get(value, str(value))


def attribute(form):
    ((kind, value),) = form.items()
    return {"int": int, "uint": int, "double": float, "bytes": base64.b64decode}.get(kind, lambda same: same)(value)


@fixtures("messages")
def test_message_fixture(fixture):
    data, header = bytes.fromhex(fixture["hex"]), fixture["header"]
    route = Route(header["code"], header["line"], header["sequence"], header["generation"])
    (item,) = split_batch(data, len(data))
    meta = data[header["headerLength"] * 4 :][: header["metaLength"]]
    if isinstance(item, Frame):
        assert (item.type, item.route) == (header["type"], route)
        body = item.body
    else:
        (message,) = item.messages
        assert (message.code, item.line, message.sequence, message.generation) == route
        assert message.key == fixture.get("meta", {}).get("key", "")
        body = message.body
    if "extension" not in fixture:
        assert encode_message(header["type"], route, Content(header["flags"], meta, body)) == data
    if form := fixture.get("meta"):
        attrs = {name: attribute(value) for name, value in form.get("attrs", {}).items()}
        times = int(form.get("ttlMs", 0)), int(form.get("delayMs", 0))
        expected = Meta(form.get("tag", ""), form.get("key", ""), attrs, form.get("contentType", ""), *times)
        expected.id = form.get("id", "")
        assert decode_meta(meta) == expected
        assert encode_meta(decode_meta(meta)) == meta
    if "payload" not in fixture:
        assert body.hex() == fixture.get("body", "")
    elif fixture["payload"]["message"] not in UNUSED_PAYLOADS:
        payload = getattr(_payloads, fixture["payload"]["message"]).decode(body)
        assert json_form(payload) == json_form(fixture["payload"]["fields"])
        assert payload.encode() == body


@fixtures("batches")
def test_batch_fixture(fixture):
    try:
        items = split_batch(bytes.fromhex(fixture["hex"]), fixture["maxMessage"])
    except BatchError as error:
        assert (error.fault, error.at) == (fixture.get("fault"), fixture.get("at"))
        return
    names = {each.value: each.name for each in Type}
    types = []
    for item in items:
        types += [item.type] if isinstance(item, Frame) else [Type.RESPONSE] * len(item.messages)
    assert [names.get(each, f"APPLICATION({each})") for each in types] == fixture.get("types")


@fixtures("params")
def test_params_fixture(fixture):
    def encode():
        value = decode_params(fixture["json"].encode(errors="surrogatepass") or b" ")
        return "null" if value is None else encode_params(value).decode()

    if "error" in fixture:
        with pytest.raises(TrunklineError, match="PARAMS_INVALID"):
            encode()
    else:
        assert encode() == fixture["canonical"]


def test_payloads_have_the_fields_of_the_schema():
    schema = re.sub(r"//.*|enum \w+ {[^}]*}", "", (REPOSITORY / "proto/schemas/trunkline.proto").read_text("utf-8"))
    messages = dict(re.findall(r"message (\w+) {(.*?)\n}", schema, re.DOTALL))
    for name in messages.keys() - UNUSED_PAYLOADS - {"Meta", "Value"}:
        fields = enumerate(dataclasses.fields(getattr(_payloads, name)), 1)
        declared = [(field.name.rstrip("_"), str(number)) for number, field in fields]
        assert declared == re.findall(r"(\w+) = (\d+);", messages[name]), name


def test_python_values_encode_like_their_json_equivalents():
    side = enum.StrEnum("Side", ["buy"])
    depth = enum.IntEnum("Depth", {"ten": 10})
    params = {"b": (1.0, -0.0, 1e21), "a": side.buy, "c": depth.ten, "d": None, "e": True}
    assert encode_params(params) == b'{"a":"buy","b":[1,0,1e+21],"c":10,"d":null,"e":true}'


@pytest.mark.parametrize("params", [{1: 2, "1": 3}, [math.nan], {"a": b"x"}, "\ud800", {"\udc00": 1}, object()])
def test_params_without_one_json_form_are_rejected(params):
    with pytest.raises(TrunklineError, match="PARAMS_INVALID"):
        encode_params(params)


def test_a_whole_float_attribute_is_sent_as_an_integer():
    assert encode_meta(Meta(attrs={"n": 100.0})) == encode_meta(Meta(attrs={"n": 100}))
    assert math.copysign(1, decode_meta(encode_meta(Meta(attrs={"n": -0.0}))).attrs["n"]) == -1


@pytest.mark.parametrize("meta", [Meta(key=7), Meta(attrs={"n": 2**64}), Meta(attrs={"n": []}), Meta(tag="x" * 65536)])
def test_invalid_metadata_is_rejected(meta):
    with pytest.raises(TrunklineError, match="META_INVALID"):
        encode_meta(meta)


@pytest.mark.parametrize("meta", [b"\x12\x05a", b"\x12\x01\xff", b"\x80", b"\x00\x00"])
def test_undecodable_metadata_leaves_the_body_readable(meta):
    (run,) = split_batch(encode_message(Type.RESPONSE, Route(1, 1, 1), Content(0, meta, b"text")), 1024)
    assert run.messages[0].text() == "text"
    with pytest.raises(TrunklineError, match="META_INVALID"):
        _ = run.messages[0].key
