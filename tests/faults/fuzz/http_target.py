"""The target for the headers and body of a function call. The web server parses the protocol."""

from types import SimpleNamespace

from balancer.errors.handler import BadRequest, http_status_of
from balancer.protocol.bodies.http_call import head_of, read_http_call
from balancer.system.text.advice import as_flag
from balancer.web.gateway.function_requests import _pack
from balancer.web.gateway.http_request import read_body, read_options
from balancer.web.gateway.http_response import Refusal
from balancer.web.gateway.request_body import BodyMemory
from balancer.web.gateway.streamed_response import accepted_format
from balancer.web.guards import Guard, _read_token
from balancer.web.http_exchange import HttpExchange
from balancer.web.request_parser import _with_repeated
from balancer.worker.contract.contract import Contract, Outside
from tests.faults.fuzz.damage import cut, damage_bytes

HEADERS = [
    *((b"x-timeout", b"5s"), (b"x-try-timeout", b"0.5ms"), (b"x-priority", b"0")),
    *((b"x-key", "é".encode()), (b"x-once", b"true"), (b"idempotency-key", b"key")),
    *((b"x-request-id", b"id"), (b"accept", b"text/event-stream;q=0.5, */*")),
    (b"content-type", b"application/octet-stream; a=b"),
    (b"content-type", b'multipart/form-data; boundary="cut"'),
    *((b"authorization", b"Bearer token"), (b"authorization", b"Basic dXNlcjp0b2tlbg==")),
    *((b"origin", b"http://localhost"), (b"sec-fetch-site", b"same-origin")),
]
BODIES = ['{"a": [1, -2.5e3, null, true], "b": {"c": "\\u00e9 é"}}', "[[1]]", '"text"', "12"]
BODIES += ['--cut\r\nContent-Disposition: form-data; filename="a"\r\n\r\nfile\r\n--cut--\r\n']
BODIES += ['--cut\r\nContent-Disposition: form-data; name="a"\r\n\r\né\r\n' * 2 + "--cut--\r\n"]
WORDS = [
    *(b"NaN", b"inf", b"-", b"e999", b"9" * 30, b"9" * 5000, b"\\ud800", b"\xed\xa0\x80"),
    *(b"[" * 5000, b"[" * 600 + b"]" * 600, b"\xff", b"\xef\xbb\xbf", "²".encode(), b";", b","),
]
CONTRACT = Contract(lambda request: None, is_batch=False, has_chunks=False)


def http(dice):
    """Check that headers and body become a request with valid options, or a 4xx response."""
    headers = [(b"host", b"localhost"), *dice.sample(HEADERS, dice.randrange(5))]
    body = dice.choice(BODIES).encode(dice.choice(("utf-8", "utf-8", "utf-16", "utf-32-be")))
    if dice.random() < 0.5:
        name, value = headers.pop()
        headers.append((name, damage_bytes(dice, value, WORDS)))
    else:
        body = damage_bytes(dice, body, WORDS)
    request = {"method": "POST", "raw_path": b"/", "headers": headers}
    exchange = HttpExchange(None, request, _with_repeated(headers), keeps_alive=True)
    chunks = [*cut(dice, body), b""]

    async def receive():
        part = bytearray(chunks.pop(0))
        exchange.is_received = not chunks
        return part

    exchange.receive = receive
    access = SimpleNamespace(
        hosts={"localhost"}, proxy_hosts=frozenset(), tokens=None, where_to_set=as_flag
    )
    sent = [Guard(access).refusal(exchange)]
    if sent == [None]:
        list(_read_request(exchange, sent).__await__())
    assert sent[-1] is None or 400 <= sent[-1].status < 500, sent
    return sent[-1] is None


async def _read_request(exchange, sent):
    memory = BodyMemory(
        SimpleNamespace(max_body_bytes=8000, queue_limit_bytes=8000, where_to_set=as_flag)
    )
    _read_token(exchange.headers.get(b"authorization", b""))
    accepted_format(exchange.headers.get(b"accept", b""))
    try:
        options = read_options(exchange.headers, max_s=300.0)
        timeout_s = options.pop("timeout_s", None) or 30.0
        body, kind = await read_body(exchange, memory), exchange.headers.get(b"content-type", b"")
        packed = _pack(head_of(kind, b"", len(body)) + body, "", timeout_s, options)
        assert 0 < packed.timeout_s <= 300, options
        CONTRACT.arguments_from(Outside(read_http_call(packed.payload), is_http=True))
    except BadRequest as error:
        sent.append(SimpleNamespace(status=http_status_of(error)))
    except Refusal as refusal:
        sent.append(refusal.response())
    memory.release(exchange)
    assert memory.used_bytes == 0
