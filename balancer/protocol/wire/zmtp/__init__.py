"""ZMTP, the protocol of ZeroMQ sockets: its handshakes and its frames."""
