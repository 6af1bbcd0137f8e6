"""Calls in which a JVM and wasmtime handle faults as part of their normal work."""

import json
import os

import jpype
import wasmtime

READS_BEYOND_MEMORY = """(module (memory 1)
  (func (export "read") (result i32) (i32.load (i32.const 1000000))))"""
ENGINE = wasmtime.Engine()
MODULE = wasmtime.Module(ENGINE, READS_BEYOND_MEMORY)  # the compiler's threads survive no fork


def trap():
    store = wasmtime.Store(ENGINE)
    instance = wasmtime.Instance(store, MODULE, [])
    try:
        instance.exports(store)["read"](store)
    except wasmtime.Trap:
        return "trap"


def null_pointer():
    """The JVM notices that a reference is null by the SIGSEGV of its use."""
    try:
        jpype.JClass("java.lang.StringBuilder")(jpype.JString @ None)
    except jpype.JClass("java.lang.NullPointerException"):
        return "null pointer"


# No JVM survives a fork.
HAS_JVM = not os.environ.get("WITHOUT_JVM")
if HAS_JVM:
    jpype.startJVM()
trap()  # wasmtime sets its signal handlers at its first use


def plain(request):
    return [trap(), HAS_JVM and null_pointer()]


async def awaited(request):
    return plain(request)


async def app(scope, receive, send):
    if scope["type"] == "http":
        await send({"type": "http.response.start", "status": 200, "headers": []})
        await send({"type": "http.response.body", "body": json.dumps(plain(0)).encode()})
