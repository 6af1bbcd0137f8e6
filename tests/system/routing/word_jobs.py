"""Handlers that know one word each, and return None for any other."""


def greet(word):
    return {"hello": "Hello"}.get(word)


def locate(word):
    return {"world": "World"}.get(word)


def part(word):
    return {"bye": "Goodbye"}.get(word)
