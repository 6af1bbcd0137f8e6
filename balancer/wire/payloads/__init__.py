"""The formats for a payload (the data of a request or a result) that plain msgpack cannot express.
Each begins with the byte 0xC1, which msgpack never uses."""
