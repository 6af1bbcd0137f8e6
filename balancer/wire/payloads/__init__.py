"""The forms of a payload other than plain msgpack. Each begins with the byte 0xC1."""
